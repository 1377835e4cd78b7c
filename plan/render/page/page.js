"use strict";
// Renders a plan as HTML. Data from the plan is inserted only as text nodes and attribute
// values, never as markup. Sections are filled when they are opened.
(() => {
  const data = JSON.parse(document.getElementById("data").textContent);
  const changes = data.changes, places = data.places;

  const actions = {
    create: ["+", "to create"], update: ["~", "to change"], replace: ["±", "to replace"], delete: ["-", "to delete"],
    restart: ["↻", "to restart"], reload: ["↻", "to reload"], check: ["◎", "to check"], deferred: ["?", "known after apply"], wait: ["◷", "waited for"],
  };
  const causes = {
    missing: "new", intent: "changed in the inventory", drift: "drift", follows: "caused by another change",
    expiry: "expires", unknown: "not known yet",
  };
  const signOf = (a) => actions[a] ? actions[a][0] : "•";
  const wordOf = (a) => actions[a] ? actions[a][1] : a;
  const styleOf = (a) => actions[a] ? a : "wait"; // a name of the style sheet, whatever the plan says
  const short = (s) => s.replace(/[0-9a-f]{64}/g, (digest) => digest.slice(0, 12) + "…"); // enough to tell two apart
  const many = (n, one) => `${n} ${one}${n === 1 ? "" : "s"}`;

  // el creates an element. Attribute names must be literals from this file.
  function el(tag, attributes, ...children) {
    const e = document.createElement(tag);
    for (const [name, value] of Object.entries(attributes || {})) {
      if (name.startsWith("on")) e.addEventListener(name.slice(2), value);
      else if (value === true) e.setAttribute(name, "");
      else if (value !== false && value !== null && value !== undefined) e.setAttribute(name, value);
    }
    e.append(...children.flat().filter((c) => c !== null && c !== undefined && c !== ""));
    return e;
  }
  function svg(tag, attributes, ...children) {
    const e = document.createElementNS("http://www.w3.org/2000/svg", tag);
    for (const [name, value] of Object.entries(attributes || {})) {
      if (name.startsWith("on")) e.addEventListener(name.slice(2), value);
      else e.setAttribute(name, value);
    }
    e.append(...children);
    return e;
  }
  const button = (attributes, ...children) => el("button", { type: "button", ...attributes }, ...children);
  const byId = (id) => document.getElementById(id);
  const bodyOf = (id) => { byId(id).hidden = false; return byId(id).querySelector(":scope > div"); };
  const sign = (a) => [el("span", { class: "sign " + styleOf(a), "aria-hidden": "true" }, signOf(a)), el("span", { class: "aside" }, wordOf(a) + ": ")];

  // tally counts a list's changes by action.
  function tally(list) {
    const counts = new Map();
    for (const i of list) for (const a of changes[i].s ? [changes[i].a, "restart"] : [changes[i].a]) counts.set(a, (counts.get(a) || 0) + 1);
    return Object.keys(actions).filter((a) => counts.has(a)).map((a) => [a, counts.get(a)]);
  }
  const tallied = (list) => el("span", { class: "tally" }, tally(list).map(([a, n]) =>
    el("span", { class: styleOf(a) }, signOf(a), String(n), el("span", { class: "aside" }, " " + wordOf(a) + " "))));

  // Indexes: the dependents of each change, and the changes of each host.
  const before = changes.map((c) => c.w || []);
  const behind = changes.map(() => []);
  before.forEach((list, i) => list.forEach((b) => behind[b].push(i)));
  const ofPlace = places.map(() => []);
  changes.forEach((c, i) => ofPlace[c.p].push(i));
  const alike = new Map(); // changes of one resource, by place
  changes.forEach((c, i) => {
    const key = c.k + ":" + c.n;
    if (!alike.has(key)) alike.set(key, []);
    alike.get(key).push(i);
  });
  // likeBefore returns an earlier identical change on another host, or -1.
  function likeBefore(i) {
    const c = changes[i];
    if (c.d < 0) return -1;
    return alike.get(c.k + ":" + c.n).find((o) => o < i && changes[o].d === c.d && changes[o].a === c.a) ?? -1;
  }
  const haystack = changes.map((c) => [places[c.p].name, c.k, c.n, ...(c.r || []).map((r) => r.t || ""), ...(c.b || [])].join("\n").toLowerCase());

  // ---- View state.

  const filter = { words: "", host: "", kind: "", cause: "", actions: new Set() };
  const view = { by: "host", level: "groups", split: false };
  const openGroups = new Set(), openChanges = new Set();

  const rolesOf = (p) => (places[p].roles || []).map((r) => r === "master" ? "control-plane" : r);
  function fits(i) {
    const c = changes[i];
    if (filter.actions.size && !filter.actions.has(c.a) && !(c.s && filter.actions.has("restart"))) return false;
    if (filter.kind && c.k !== filter.kind) return false;
    if (filter.cause && !(c.r || []).some((r) => r.c === filter.cause)) return false;
    if (filter.host.startsWith("place ") && c.p !== Number(filter.host.slice(6))) return false;
    if (filter.host.startsWith("role ") && !rolesOf(c.p).includes(filter.host.slice(5))) return false;
    return !filter.words || filter.words.toLowerCase().split(/\s+/).every((w) => haystack[i].includes(w));
  }

  // ---- Header: counts, problems and risks.

  function counts() {
    for (const [a, n] of tally(changes.keys())) {
      byId("counts").append(button({
        class: "chip " + styleOf(a), "aria-pressed": "false", "data-action": styleOf(a), onclick: () => {
          if (!filter.actions.delete(a)) filter.actions.add(a);
          show();
        },
      }, el("span", { "aria-hidden": "true" }, signOf(a)), `${n} ${wordOf(a)}`));
    }
  }

  function notices() {
    for (const n of data.notices) {
      byId("notices").append(el("section", { class: "notice" + (n.bad ? " bad" : "") }, el("h2", {}, n.title), el("ul", {},
        n.items.map((r) => el("li", {}, el("b", {}, r.where), ": ", r.text, r.hint ? el("span", { class: "hint" }, "What to do: " + r.hint) : null)))));
    }
  }

  // hostLinks returns links to the changes of the given hosts.
  function hostLinks(list, most = 12) {
    const one = (p) => button({ class: "tag", onclick: () => only({ host: "place " + p }) }, places[p].name);
    const out = el("span", { class: "tags" }, list.slice(0, most).map(one));
    if (list.length > most) {
      const rest = button({ class: "tag", onclick: () => rest.replaceWith(...list.slice(most).map(one)) }, `and ${list.length - most} more`);
      out.append(rest);
    }
    return out;
  }

  function risks() {
    if (!data.risks.length) return;
    bodyOf("risks").append(el("ul", {}, data.risks.map((r) => el("li", r.destructive ? { class: "destructive" } : {},
      el("span", {}, r.text + (r.places.length ? " on " : " ")), r.places.length ? hostLinks(r.places) : null, r.rest ? el("span", {}, " " + r.rest) : null,
      r.hint ? el("span", { class: "hint" }, "What to do: " + r.hint) : null))));
  }

  // ---- The cluster diagram.

  function tile(p, small) {
    const h = places[p], list = ofPlace[p];
    const lost = h.state === "unreachable" || h.state === "skipped";
    const state = { unreachable: "✕ unreachable", skipped: "✕ skipped", leaves: "to be removed", new: "new" }[h.state];
    return el("li", {}, button({
      class: "tile" + (list.length ? " touched" : "") + (lost ? " lost" : "") + (h.state === "leaves" ? " leaving" : ""),
      title: "show the changes here", onclick: () => only({ host: "place " + p }),
    },
    el("b", {}, h.name),
    small || !h.address ? null : el("span", { class: "soft mono" }, h.address),
    small ? null : (h.subnets || []).map((s) => el("span", { class: "soft mono" }, "pods " + s)),
    small ? null : el("span", { class: "tags" }, rolesOf(p).map((r) => el("span", { class: "tag" }, r)),
      data.cluster.carriers.includes(p) ? el("span", { class: "tag" }, "balancer") : null,
      state ? el("span", { class: "tag" + (h.state === "new" ? "" : " warn") }, state) : null),
    small && lost ? el("span", { class: "tag warn" }, state) : null,
    list.length ? tallied(list) : el("span", { class: "soft" }, lost ? "not known" : "nothing changes")));
  }

  function tier(title, list, note) {
    const most = 60, small = list.length > 24;
    const ordered = small ? [...list].sort((a, b) => (ofPlace[b].length + (places[b].error ? 1e9 : 0)) - (ofPlace[a].length + (places[a].error ? 1e9 : 0)) || a - b) : list;
    const tiles = el("ul", { class: "tiles" + (small ? " small" : "") }, ordered.slice(0, most).map((p) => tile(p, small)));
    const box = el("div", { class: "tier" }, el("h3", {}, title, note ? el("span", { class: "soft" }, " — " + note) : null, small ? ` (${list.filter((p) => ofPlace[p].length).length} of ${list.length} change)` : null), tiles);
    if (ordered.length > most) {
      const rest = button({ onclick: () => { tiles.append(...ordered.slice(most).map((p) => tile(p, small))); rest.remove(); } }, `Show ${ordered.length - most} more`);
      box.append(el("p", { class: "note" }, rest));
    }
    return box;
  }

  const arrow = (text, both) => el("p", { class: "down" + (both ? " both" : "") }, text);

  function cluster() {
    const hosts = places.map((h, p) => p).filter((p) => places[p].host);
    if (!hosts.length) return;
    const c = data.cluster, out = bodyOf("cluster");
    const has = (r) => (p) => rolesOf(p).includes(r);
    const left = (p) => places[p].state === "leaves";
    const rest = new Set(hosts);
    const take = (fit) => { const found = [...rest].filter(fit); found.forEach((p) => rest.delete(p)); return found; };
    const leaving = take(left), masters = take(has("control-plane")), etcd = take(has("etcd")), workers = take(has("worker")), containers = take(has("container"));
    const carriers = take((p) => c.carriers.includes(p)), others = [...rest];
    const api = places.findIndex((p) => p.id === "(cluster)"), operator = places.findIndex((p) => p.id === "(operator)");
    const place = (p, title) => ofPlace[p].length ? el("p", { class: "note" }, title + " ", button({ class: "chip", onclick: () => only({ host: "place " + p }) }, tallied(ofPlace[p]))) : null;
    out.append(place(operator, "On your workstation:") || "");
    if (masters.length) {
      out.append(el("div", { class: "tier net" }, el("h3", {}, "API endpoint"), el("span", { class: "mono" }, c.endpoint),
        c.address ? el("span", { class: "soft mono" }, " at " + c.address) : null,
        c.virtual ? el("span", {}, el("span", { class: "soft mono" }, ` virtual IP ${c.virtual}`), ", which moves between the load balancer hosts") : null));
      if (c.balancer) {
        out.append(arrow(""));
        out.append(el("div", { class: "tier" }, el("h3", {}, `Load balancer: ${c.balancer}`), c.carriers.length ? el("span", {}, "on ", hostLinks(c.carriers)) :
          el("span", {}, c.balancer === "local" ? "on each node, for that node's components" : "not managed by kinstall"),
        carriers.length ? tier("Load balancer hosts", carriers) : null));
      }
      out.append(arrow(c.balancer ? "forwards connections to the API servers on" : "points to the API server on"));
      out.append(tier(masters.length === 1 ? "Control-plane node" : `${masters.length} control-plane nodes`, masters, `Kubernetes ${data.version}`));
      out.append(place(api, "In the cluster's API:") || "");
      if (etcd.length) out.append(arrow("store their data in"));
    } else if (carriers.length) out.append(tier("Load balancer", carriers));
    if (etcd.length) out.append(tier("etcd", etcd));
    if (c.network) {
      const carried = changes.map((x, i) => i).filter((i) => changes[i].c);
      if (out.querySelector(".tier")) out.append(arrow("", true));
      out.append(el("div", { class: "tier net" }, el("h3", {}, "Pod network: " + c.network),
        el("span", {}, c.reached ? "Pods of other hosts are reached by " + c.reached + ". " : ""), el("span", { class: "mono" }, c.subnets.join(", ")),
        carried.length ? el("p", { class: "note" }, "Pod network changes: ", tallied(carried)) : null));
    }
    if (c.network && workers.length + containers.length + others.length) out.append(arrow("", true));
    if (workers.length) out.append(tier(workers.length === 1 ? "Worker" : `${workers.length} workers`, workers));
    if (containers.length) out.append(tier("Hosts with containers, without Kubernetes", containers));
    if (others.length) out.append(tier("Other hosts", others));
    if (leaving.length) out.append(tier("Hosts to be removed", leaving));
  }

  // ---- The timeline.

  // turnBox shows one member of a rolling update, with its name if the host has several.
  function turnBox(t, several) {
    return button({ class: "turn" + (t.d ? " is-down" : ""), onclick: () => only({ host: "place " + t.p }), title: t.n }, places[t.p].name, t.d ? " (down)" : "",
      several ? el("span", { class: "soft" }, " " + t.n.split("/").pop().replace(/\.[a-z]+$/, "")) : null);
  }

  // cell shows the boxes of one column, and truncates a long list.
  function cell(boxes, make) {
    const most = 5, out = el("td", {}, boxes.slice(0, boxes.length > most ? most - 1 : most).map(make));
    if (boxes.length > most) {
      const rest = button({ class: "turn more", onclick: () => rest.replaceWith(...boxes.slice(most - 1).map(make)) }, `and ${boxes.length - most + 1} more`);
      out.append(rest);
    }
    return out;
  }

  function order() {
    if (!changes.length) return;
    const out = bodyOf("order");
    if (data.phases.length) {
      out.append(el("p", { class: "note" }, "Phases of the upgrade, in this order:"), el("ol", { class: "phases" }, data.phases.map((p) => el("li", {}, p.title + ": ", hostLinks(p.places, 8)))));
    }
    out.append(el("p", { class: "note" }, data.lanes.length ?
      `Changes in the same column can run in parallel. Running services get a rolling update: each member must pass its checks, or it is rolled back. The ${data.moments} columns show order, not duration.` :
      "Changes in the same column can run in parallel. This plan needs no rolling update. The columns show order, not duration."));
    const free = Array.from({ length: data.moments }, () => new Map()), gates = Array.from({ length: data.moments }, () => []);
    changes.forEach((c, i) => {
      if (c.a === "wait") gates[c.m].push(i);
      else if (!c.t) {
        if (!free[c.m].has(c.p)) free[c.m].set(c.p, []);
        free[c.m].get(c.p).push(i);
      }
    });
    const during = (turns) => {
      if (!turns.length) return "";
      const at = turns.map((t) => t.m + 1), from = Math.min(...at), to = Math.max(...at);
      return from === to ? `column ${from}` : `columns ${from} to ${to}`;
    };
    const most = 24;
    const table = (shown) => {
      const moments = Array.from({ length: shown }, (_, m) => m);
      const row = (title, notes, boxes) => moments.some((m) => boxes(m).length) || shown < data.moments ?
        el("tr", {}, el("th", { scope: "row" }, title, notes.map((n) => el("span", { class: "soft" }, n))), moments.map((m) => cell(...boxesOf(boxes, m)))) : null;
      const boxesOf = (boxes, m) => [boxes(m), (b) => b()];
      return el("table", { class: "lanes" }, el("thead", {}, el("tr", {}, el("td", {}), moments.map((m) => el("th", { scope: "col" }, m === 0 ? "1 first" : `${m + 1}`)))), el("tbody", {},
        row("Other changes", ["all hosts in parallel"], (m) => [...free[m]].map(([p, list]) => () =>
          button({ class: "turn free", onclick: () => only({ host: "place " + p }) }, places[p].name + " ", el("span", { class: "soft" }, String(list.length) + (list.length === 1 ? " change" : " changes"))))),
        data.lanes.map((l) => row(l.title, [l.at_once > 1 ? `the first alone, then ${l.at_once} at a time` : "one at a time", during(l.turns), l.checks.length ? "checks: " + l.checks.join("; ") : ""].filter(Boolean),
          (m) => l.turns.filter((t) => t.m === m).map((t) => () => turnBox(t, new Set(l.turns.map((o) => o.p)).size < l.turns.length)))),
        row("Health checks", ["later steps wait for these"], (m) => gates[m].map((i) => () => button({ class: "turn gate", onclick: () => waitsFor(i) }, "◷ " + ((changes[i].b || [])[0] || ""), el("span", { class: "soft" }, " " + changes[i].n))))));
    };
    const box = el("div", { class: "scroll", tabindex: "0", role: "region", "aria-label": "Timeline; scrolls sideways" }, table(Math.min(most, data.moments)));
    out.append(box);
    if (data.moments > most) {
      const rest = button({ onclick: () => { box.replaceChildren(table(data.moments)); rest.remove(); } }, `Show all ${data.moments} moments`);
      out.append(el("p", { class: "note" }, rest));
    }
  }

  // ---- Changes: filters, groups, rows.

  let status, list, printing = null;
  const controls = {};

  // only sets the filters and scrolls to the matching changes.
  function only(wanted) {
    Object.assign(filter, { words: "", host: "", kind: "", cause: "" }, wanted);
    filter.actions.clear();
    if (view.by !== "host" && wanted.host) view.by = "host";
    show();
    for (const head of list.querySelectorAll(":scope > .group > h3 > button")) if (list.children.length <= 3) toggle(head, true);
    byId("changes").scrollIntoView();
    list.querySelector("button")?.focus({ preventScroll: true });
  }

  function choice(label, values, get, set) {
    const buttons = values.map(([value, text]) => button({ "data-value": String(value), onclick: () => { set(value); mark(); } }, text));
    const mark = () => buttons.forEach((b, i) => b.setAttribute("aria-pressed", String(values[i][0] === get())));
    mark();
    const box = el("span", { class: "choice", role: "group", "aria-label": label }, buttons);
    return [box, mark];
  }

  function selection(label, name, options) {
    const select = el("select", { id: "filter-" + name, onchange: () => { filter[name] = select.value; show(); } }, el("option", { value: "" }, "all"), options);
    controls[name] = select;
    return el("label", {}, label, select);
  }
  const option = (value, text) => el("option", { value }, text);

  function filters() {
    const used = places.map((h, p) => p).filter((p) => ofPlace[p].length);
    const roles = [...new Set(used.flatMap(rolesOf))].sort();
    const kinds = [...new Set(changes.map((c) => c.k))].sort();
    const found = [...new Set(changes.flatMap((c) => (c.r || []).map((r) => r.c)))].sort();
    let late = 0;
    const words = el("input", { type: "search", id: "filter-words", placeholder: "search names and reasons", autocomplete: "off", oninput: () => {
      filter.words = words.value.trim();
      clearTimeout(late);
      late = setTimeout(show, 60);
    } });
    controls.words = words;
    return el("form", { class: "filters", role: "search", "aria-label": "Filter the changes", onsubmit: (e) => e.preventDefault() },
      el("label", {}, "Search", words),
      selection("Host", "host", [roles.length ? el("optgroup", { label: "roles" }, roles.map((r) => option("role " + r, "all with the role " + r))) : null,
        el("optgroup", { label: "places" }, used.map((p) => option("place " + p, places[p].name)))]),
      selection("Kind", "kind", kinds.map((k) => option(k, k))),
      selection("Reason", "cause", found.map((c) => option(c, causes[c] || c))),
      button({ id: "filter-reset", onclick: () => { Object.assign(filter, { words: "", host: "", kind: "", cause: "" }); filter.actions.clear(); show(); } }, "Show all"));
  }

  const marks = [];

  function changesSection() {
    if (!changes.length) return;
    const out = bodyOf("changes");
    status = el("span", { role: "status", id: "shown" });
    const levels = choice("Level of detail", [["groups", "Closed"], ["rows", "Names"], ["all", "Everything"]], () => view.level, (v) => { view.level = v; openGroups.clear(); openChanges.clear(); show(); });
    const sides = choice("How diffs are shown", [[false, "Unified"], [true, "Side by side"]], () => view.split, (v) => { view.split = v; redraw(); });
    const by = choice("How changes are grouped", [["host", "By host"], ["resource", "By resource"]], () => view.by, (v) => { view.by = v; openGroups.clear(); openChanges.clear(); show(); });
    marks.push(levels[1], sides[1], by[1]);
    list = el("div", { id: "list" });
    out.append(filters(), el("div", { class: "bar" }, status, by[0], levels[0], sides[0]), list);
  }

  // groupsOf groups the matching changes by host or by resource.
  function groupsOf() {
    const groups = new Map();
    for (let i = 0; i < changes.length; i++) {
      if (!fits(i)) continue;
      const key = view.by === "host" ? String(changes[i].p) : changes[i].k + ":" + changes[i].n;
      if (!groups.has(key)) groups.set(key, []);
      groups.get(key).push(i);
    }
    return groups;
  }

  // If many changes are expanded, each is rendered when it scrolls into view.
  const sight = new IntersectionObserver((seen) => {
    for (const s of seen) if (s.isIntersecting) { sight.unobserve(s.target); s.target.fill?.(); }
  }, { rootMargin: "600px" });

  const fillSoon = (box) => changes.length > 300 ? sight.observe(box) : box.fill();

  function show() {
    for (const chip of byId("counts").children) chip.setAttribute("aria-pressed", String(filter.actions.has(chip.dataset.action)));
    if (!list) return;
    for (const [name, control] of Object.entries(controls)) if (control.value !== filter[name] && document.activeElement !== control) control.value = filter[name];
    marks.forEach((m) => m());
    sight.disconnect();
    const groups = groupsOf(), touched = new Set();
    let n = 0;
    for (const members of groups.values()) {
      n += members.length;
      members.forEach((i) => touched.add(changes[i].p));
    }
    list.replaceChildren();
    append([...groups], 0);
    status.textContent = n === changes.length ? `${many(n, "step")} in ${many(touched.size, "place")}` : `${n} of ${many(changes.length, "step")}, in ${many(touched.size, "place")}`;
    if (!n) list.append(el("p", { class: "note" }, "No change matches these filters."));
  }

  // append renders a few groups, and more when the last one scrolls into view.
  function append(groups, from) {
    const to = printing ? groups.length : Math.min(groups.length, from + 100);
    list.append(...groups.slice(from, to).map(([key, members]) => group(key, members)));
    if (to === groups.length) return;
    const rest = button({ onclick: () => rest.fill() }, `Show ${groups.length - to} more`);
    const box = el("p", { class: "note" }, rest);
    rest.fill = () => { box.remove(); append(groups, to); };
    list.append(box);
    sight.observe(rest);
  }

  const placeTitle = (p) => [el("b", {}, (places[p].host ? "host " : "") + places[p].name), places[p].address ? el("span", { class: "soft mono" }, places[p].address) : null,
    places[p].state === "leaves" ? el("span", { class: "tag warn" }, "leaves") : null];

  function group(key, members) {
    const first = changes[members[0]];
    const rows = el("ul", { class: "rows", hidden: true });
    const open = view.level !== "groups" || openGroups.has(key);
    const head = button({ class: "opens", "aria-expanded": "false", onclick: () => toggle(head, head.getAttribute("aria-expanded") !== "true") },
      view.by === "host" ? placeTitle(first.p) : [el("span", { class: "soft" }, first.k), el("b", {}, first.n), el("span", { class: "soft" }, "on " + many(members.length, "place"))], tallied(members));
    const box = el("section", { class: "group" }, el("h3", {}, head), rows);
    let filled = false;
    box.fill = () => { if (!filled) { filled = true; rows.replaceChildren(...members.map(row)); } };
    box.opened = (yes) => { if (yes) openGroups.add(key); else openGroups.delete(key); };
    head.target = rows;
    if (open) {
      head.setAttribute("aria-expanded", "true");
      rows.hidden = false;
      rows.append(el("li", {}, el("p", { class: "note" }, "…")));
      fillSoon(box);
    }
    return box;
  }

  // toggle expands or collapses a button's section.
  function toggle(head, yes) {
    const box = head.closest(".change, .group");
    head.setAttribute("aria-expanded", String(yes));
    head.target.hidden = !yes;
    box.opened(yes);
    if (yes) box.fill();
  }

  function row(i) {
    const c = changes[i], body = el("div", { class: "body", hidden: true });
    const why = (c.r || []).filter((r) => r.t)[0];
    const notes = [];
    if (why) notes.push(el("span", { class: "why" }, why.c === "drift" || why.c === "expiry" ? el("span", { class: "cause" }, why.c === "drift" ? "drift: " : "") : null, why.t));
    else if ((c.b || []).length) notes.push(el("span", { class: "why" }, c.b.join("; ")));
    else if ((c.f || []).length) notes.push(el("span", { class: "why" }, c.f.slice(0, 3).map((f) => `${f.n} ${f.b ? short(f.b) + " → " : ""}${short(f.a || (f.b ? "(none)" : ""))}`).join("; ").slice(0, 140)));
    const head = button({ class: "opens", "aria-expanded": "false", onclick: () => toggle(head, head.getAttribute("aria-expanded") !== "true") },
      el("span", {}, sign(c.a), " ", view.by === "host" ? [el("span", { class: "soft" }, c.k + " "), el("span", { class: "name" }, c.n)] : el("span", { class: "name" }, places[c.p].name)),
      c.x ? el("span", { class: "tag warn" }, "automatic rollback") : null, notes,
      likeBefore(i) >= 0 ? el("span", { class: "soft" }, "(the same as on " + places[changes[likeBefore(i)].p].name + ")") : null);
    const box = el("li", { class: "change", "data-change": String(i) }, head, body);
    let filled = false;
    box.fill = () => { if (!filled) { filled = true; body.append(...detail(i)); } };
    box.opened = (yes) => { if (yes) openChanges.add(i); else openChanges.delete(i); };
    head.target = body;
    if (view.level === "all" || openChanges.has(i)) {
      head.setAttribute("aria-expanded", "true");
      body.hidden = false;
      fillSoon(box);
    }
    return box;
  }

  // detail renders the full details of a change.
  function detail(i) {
    const c = changes[i], out = [];
    const reasons = (c.r || []).filter((r) => r.t);
    if (reasons.length > 1) out.push(el("ul", {}, reasons.map((r) => el("li", {}, causes[r.c] === r.t ? null : el("span", { class: "soft" }, (causes[r.c] || r.c) + ": "), r.t))));
    else if (!reasons.length && c.a === "create") out.push(el("p", { class: "note" }, "It does not exist yet."));
    if (c.x) out.push(el("p", {}, el("b", {}, "Automatic rollback: "), "this change may interrupt SSH. The host rolls it back unless kinstall can reconnect."));
    (c.b || []).forEach((b) => out.push(el("p", {}, b)));
    if ((c.f || []).length) {
      out.push(el("table", { class: "fields" }, el("tbody", {}, c.f.map((f) => el("tr", {}, el("th", { scope: "row" }, f.n),
        el("td", {}, f.b ? [el("del", {}, f.b), " → "] : null, el("ins", {}, f.a || (f.b ? "(none)" : ""))))))));
    }
    if (c.d >= 0) out.push(diffBox(c.d));
    if ((c.l || []).length) out.push(el("p", { class: "note" }, "Last log lines:"), el("pre", { class: "log" }, c.l.join("\n")));
    if (c.h) out.push(el("p", {}, el("b", {}, "Likely cause: "), c.h));
    const links = [];
    if (before[i].length + behind[i].length) links.push(button({ onclick: () => waitsFor(i) }, `Waits for ${before[i].length}, ${behind[i].length} wait for it`));
    const same = alike.get(c.k + ":" + c.n).length;
    if (same > 1 && view.by === "host") links.push(button({ onclick: () => { view.by = "resource"; only({ kind: c.k, words: c.n }); } }, `The same resource in ${same} places`));
    if (links.length) out.push(el("p", { class: "links" }, links));
    return out;
  }

  // ---- Diffs.

  function diffBox(d) {
    const box = el("div", { class: "diff-box" });
    box.draw = () => box.replaceChildren(...diffOf(data.diffs[d]));
    box.draw();
    return box;
  }
  function redraw() { for (const box of document.querySelectorAll(".diff-box")) box.draw(); }

  // parted splits two lines into a common prefix, the differing part and a common suffix.
  function parted(a, b) {
    let from = 0, to = 0;
    const least = Math.min(a.length, b.length);
    while (from < least && a[from] === b[from]) from++;
    while (to < least - from && a[a.length - 1 - to] === b[b.length - 1 - to]) to++;
    if (from + to < Math.max(a.length, b.length) * 0.3) return [[a], [b]];
    const cut = (s) => [s.slice(0, from), s.length > from + to ? el("mark", {}, s.slice(from, s.length - to)) : "", s.slice(s.length - to)];
    return [cut(a), cut(b)];
  }

  // runsOf sorts the lines of a hunk into runs: [same, before, after, aside].
  function* runsOf(hunk) {
    let gone = [], come = [];
    for (const line of hunk.l) {
      const kind = line[0], text = line.slice(1);
      if (kind === "-") gone.push(text);
      else if (kind === "+") come.push(text);
      else if (kind === "\\") { yield [null, gone, come, text]; gone = []; come = []; }
      else {
        if (gone.length + come.length) { yield [null, gone, come, null]; gone = []; come = []; }
        yield [text, [], [], null];
      }
    }
    if (gone.length + come.length) yield [null, gone, come, null];
  }

  function diffOf(diff) {
    const rows = [], split = view.split;
    const td = (style, ...children) => el("td", { class: style }, ...children);
    const minus = (text) => [td("mark gone", "-"), td("gone", ...text)], plus = (text) => [td("mark come", "+"), td("come", ...text)];
    diff.h.forEach((hunk, n) => {
      let from = hunk.f, to = hunk.t;
      if (n > 0 || from > 1) rows.push(el("tr", { class: "at" }, el("td", { colspan: split ? "6" : "4" }, "line " + to)));
      for (const [same, gone, come, aside] of runsOf(hunk)) {
        if (same !== null) {
          rows.push(split ? el("tr", {}, td("no", String(from)), td("mark"), td("", same), td("no mid", String(to)), td("mark"), td("", same)) :
            el("tr", {}, td("no", String(from)), td("no", String(to)), td("mark"), td("", same)));
          from++; to++;
          continue;
        }
        const pairs = gone.map((g, k) => k < come.length ? parted(g, come[k]) : [[g], null]);
        if (split) {
          for (let k = 0; k < Math.max(gone.length, come.length); k++) {
            const left = k < gone.length ? [td("no", String(from++)), ...minus(pairs[k][0])] : [td("no none"), td("mark none"), td("none")];
            const right = k < come.length ? [td("no mid", String(to++)), ...plus(k < gone.length ? pairs[k][1] : [come[k]])] : [td("no none mid"), td("mark none"), td("none")];
            rows.push(el("tr", {}, left, right));
          }
        } else {
          gone.forEach((g, k) => rows.push(el("tr", {}, td("no", String(from++)), td("no"), ...minus(pairs[k][0]))));
          come.forEach((c, k) => rows.push(el("tr", {}, td("no"), td("no", String(to++)), ...plus(k < gone.length ? pairs[k][1] : [c]))));
        }
        if (aside !== null) rows.push(el("tr", { class: "aside-line" }, el("td", { colspan: split ? "6" : "4" }, aside)));
      }
    });
    const columns = split ? ["no", "mark", "", "no", "mark", ""] : ["no", "no", "mark", ""];
    return [diff.n ? el("p", { class: "note mono" }, diff.n) : null, el("table", { class: "diff " + (split ? "split" : "unified") },
      el("caption", { class: "aside" }, split ? "before, and after" : "lines removed (-) and added (+)"), el("colgroup", {}, columns.map((c) => el("col", { class: c || null }))), el("tbody", {}, rows))].filter(Boolean);
  }

  // ---- The dependency graph.

  const graphState = { center: -1, place: -1 };
  let graphOut;

  function graph() {
    if (!before.some((b) => b.length)) return;
    const out = bodyOf("graph");
    const used = places.map((h, p) => p).filter((p) => ofPlace[p].some((i) => before[i].length + behind[i].length));
    const select = el("select", { id: "graph-place", onchange: () => { graphState.place = Number(select.value); graphState.center = -1; drawGraph(); } }, used.map((p) => option(String(p), places[p].name)));
    graphOut = el("div", {});
    graphState.place = used.find((p) => places[p].host) ?? used[0];
    select.value = String(graphState.place);
    graphState.select = select;
    out.append(el("p", { class: "note" }, "An arrow leads from a step to one that waits for it. Select a step to see its direct and indirect dependencies, and the steps that depend on it."),
      el("div", { class: "bar" }, el("label", {}, "The steps of ", select)), graphOut);
    drawGraph();
  }

  // waitsFor centers the graph on a step.
  function waitsFor(i) {
    if (!graphOut) return;
    graphState.center = i;
    drawGraph();
    byId("graph").scrollIntoView();
    graphOut.querySelector(".center")?.focus({ preventScroll: true });
  }

  const nameOf = (i) => `${signOf(changes[i].a)} ${changes[i].k} ${changes[i].n}`;

  function drawGraph() {
    const c = graphState.center;
    if (c < 0) {
      const all = ofPlace[graphState.place].filter((i) => before[i].length + behind[i].length), shown = new Set(all.slice(0, 60));
      for (const i of [...shown]) for (const other of [...before[i].slice(0, 3), ...behind[i].slice(0, 3)]) if (shown.size < 80) shown.add(other);
      const alone = ofPlace[graphState.place].length - all.length;
      graphOut.replaceChildren(el("p", { class: "note" }, all.length > 60 ? `The first 60 of ${all.length} steps; choose one of the changes for the others. ` : "",
        alone ? `${many(alone, "step")} of ${places[graphState.place].name} without dependencies in either direction are not shown.` : ""), picture([...shown], -1));
      return;
    }
    graphState.select.value = String(changes[c].p);
    graphState.place = changes[c].p;
    const near = new Set([c]), most = 40;
    const grow = (next) => {
      let edge = [c];
      for (let depth = 0; depth < 2; depth++) {
        edge = edge.flatMap((i) => next[i].slice(0, 8));
        for (const i of edge) if (near.size < most) near.add(i);
      }
    };
    grow(before);
    grow(behind);
    const side = (title, all) => el("div", {}, el("h3", {}, `${title} (${all.length})`), some(all));
    const some = (all) => {
      const one = (i) => el("li", {}, button({ onclick: () => waitsFor(i) }, sign(changes[i].a), ` ${changes[i].k} ${changes[i].n} `, el("span", { class: "soft" }, places[changes[i].p].name)));
      const ul = el("ul", {}, all.slice(0, 12).map(one));
      if (all.length > 12) {
        const rest = button({ onclick: () => item.replaceWith(...all.slice(12).map(one)) }, `and ${all.length - 12} more`);
        const item = el("li", {}, rest);
        ul.append(item);
      }
      return all.length ? ul : el("p", { class: "soft" }, "nothing");
    };
    graphOut.replaceChildren(
      el("div", { class: "bar" }, el("b", {}, `${nameOf(c)} (${places[changes[c].p].name})`),
        button({ onclick: () => { graphState.center = -1; drawGraph(); } }, "All steps of " + places[changes[c].p].name),
        button({ onclick: () => { only({ host: "place " + changes[c].p, kind: changes[c].k, words: changes[c].n }); } }, "Its change")),
      picture([...near], c),
      el("div", { class: "columns" }, side("It waits for", before[c]), side("These wait for it", behind[c])));
  }

  // picture draws steps and the edges between them, in layers from left to right.
  function picture(steps, center) {
    const within = new Set(steps), layer = new Map();
    const layerOf = (i, path) => {
      if (layer.has(i)) return layer.get(i);
      if (path.has(i)) return 0;
      path.add(i);
      const l = Math.max(-1, ...before[i].filter((b) => within.has(b)).map((b) => layerOf(b, path))) + 1;
      path.delete(i);
      layer.set(i, l);
      return l;
    };
    steps.forEach((i) => layerOf(i, new Set()));
    const layers = Array.from({ length: Math.max(...layer.values()) + 1 }, () => []);
    for (const i of steps) layers[layer.get(i)].push(i);
    const at = new Map(), width = 230, height = 40, gapX = 56, gapY = 10;
    layers.forEach((column, x) => {
      const middle = (i) => { const ys = before[i].filter((b) => at.has(b)).map((b) => at.get(b)[1]); return ys.length ? ys.reduce((a, b) => a + b, 0) / ys.length : 0; };
      column.sort((a, b) => middle(a) - middle(b) || a - b).forEach((i, y) => at.set(i, [8 + x * (width + gapX), 8 + y * (height + gapY)]));
    });
    const w = layers.length * (width + gapX) - gapX + 16, h = Math.max(...layers.map((l) => l.length)) * (height + gapY) + 8;
    const cut = (s, n) => s.length > n ? "…" + s.slice(s.length - n + 1) : s;
    const root = svg("svg", { class: "graph", width: w, height: h, viewBox: `0 0 ${w} ${h}`, role: "group", "aria-label": "Steps and what they wait for" },
      svg("defs", {}, svg("marker", { id: "tip", viewBox: "0 0 8 8", refX: 7, refY: 4, markerWidth: 7, markerHeight: 7, orient: "auto" }, svg("path", { class: "tip", d: "M0 0 L8 4 L0 8 z" }))));
    for (const i of steps) for (const b of before[i]) {
      if (!within.has(b)) continue;
      const [x1, y1] = at.get(b), [x2, y2] = at.get(i), ax = x1 + width, ay = y1 + height / 2, bx = x2 - 1, by = y2 + height / 2, bend = Math.max(24, (bx - ax) / 2);
      root.append(svg("path", { class: "edge", d: `M${ax} ${ay} C${ax + bend} ${ay} ${bx - bend} ${by} ${bx} ${by}`, "marker-end": "url(#tip)" }));
    }
    for (const i of [...steps].sort((a, b) => layer.get(a) - layer.get(b) || at.get(a)[1] - at.get(b)[1])) {
      const [x, y] = at.get(i), c = changes[i];
      const go = () => waitsFor(i);
      root.append(svg("g", { class: `node ${styleOf(c.a)}` + (i === center ? " center" : ""), tabindex: "0", role: "button", transform: `translate(${x} ${y})`,
        "aria-label": `${wordOf(c.a)}: ${c.k} ${c.n}, ${places[c.p].name}; waits for ${before[i].length}, ${behind[i].length} wait for it`,
        onclick: go, onkeydown: (e) => { if (e.key === "Enter" || e.key === " ") { e.preventDefault(); go(); } } },
      svg("title", {}, `${c.k} ${c.n} (${places[c.p].name})`), svg("rect", { width, height }),
      svg("text", { x: 10, y: 17 }, `${signOf(c.a)} ${cut(c.n, 25)}`), svg("text", { class: "where", x: 10, y: 33 }, cut(`${c.k}, ${places[c.p].name}`, 32))));
    }
    return el("div", { class: "scroll", tabindex: "0", role: "region", "aria-label": "Graph; scrolls" }, root);
  }

  // ---- Printing expands all changes that match the filters.

  window.addEventListener("beforeprint", () => {
    if (printing || !list) return;
    printing = view.level;
    view.level = "all";
    show();
    for (const box of list.querySelectorAll(".group")) { box.fill?.(); box.querySelectorAll(".change").forEach((c) => c.fill?.()); }
  });
  window.addEventListener("afterprint", () => {
    if (!printing) return;
    view.level = printing;
    printing = null;
    show();
  });

  const few = 40; // steps that are open at once
  if (changes.length <= few) view.level = "rows";
  changes.forEach((c, i) => { if (changes.length <= few && (c.d >= 0 && c.a !== "create" && likeBefore(i) < 0 || (c.l || []).length || c.h)) openChanges.add(i); });
  counts();
  notices();
  risks();
  cluster();
  order();
  changesSection();
  show();
  graph();
  document.documentElement.dataset.took = String(Math.round(performance.now())); // milliseconds since the page was asked for
  document.documentElement.dataset.ready = "yes";
})();
