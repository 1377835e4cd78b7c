#!/bin/sh
# Installs a cluster in a lab, and saves the README's pictures of that apply and of a plan's page.
set -eu
top=$PWD work=$(mktemp -d)
export PATH="$top/bin:$PATH" KINSTALL_LAB=pictures LC_ALL=C.UTF-8
terminal() { tmux -u -f /dev/null -S "$work/tmux" "$@"; }
trap 'terminal kill-server || true; lab down; rm -rf "$work"' EXIT
trap 'exit 130' HUP INT TERM

# screenshot NAME WIDTH HEIGHT. As root, Chromium starts only without its sandbox.
screenshot() {
	chromium --headless --no-sandbox --disable-gpu --disable-background-networking --disable-component-update --hide-scrollbars \
		--host-resolver-rules='MAP * ~NOTFOUND' --user-data-dir="$work/chromium" --window-size="$2,$3" \
		--screenshot="$top/.github/$1.png" "file://$work/$1.html"
}

cd "$work"
cp "$top/inventories/lab.hcl" inventory.hcl
lab up -components inventory.hcl
terminal new-session -d -x 114 -y 90 'echo "$ kinstall apply -yes inventory.hcl"
lab exec -- kinstall apply -yes inventory.hcl && touch applied; tmux wait-for -S ended; cat'
terminal wait-for ended
screen=$(terminal capture-pane -e -p -S -)
printf '%s\n' "$screen" | aha --black >apply.html
[ -e applied ] || { printf '%s\n' "$screen"; exit 1; }
screenshot apply 920 $(($(printf '%s\n' "$screen" | wc -l) * 15 + 120))

printf 'api_server {\n  args = { event-ttl = "2h" }\n}\n' >>inventory.hcl
lab exec -- kinstall plan -format html inventory.hcl >plan.html
screenshot plan 1280 750
