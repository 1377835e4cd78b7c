package inventory

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/zclconf/go-cty/cty"

	"github.com/kinstall/kinstall/plan/inventory/internal/schema"
)

// Setting is the effective value of an attribute, of a key in a map, or of a block. It may be secret.
type Setting struct {
	// Value is decoded JSON. A block has its label, or "" if the label is in the setting's path.
	// The value is nil if a host lacks a top-level setting.
	Value   any
	Files   []string // the absolute local paths that the value names
	Block   bool
	Script  bool
	Default bool // the value is the attribute's default
	// SSHConfig is true if the user's SSH configuration overrides the value.
	SSHConfig bool
}

// Settings returns every setting of the schema that has a value, by the paths that Fingerprints uses. Of
// a host's ssh, kubelet and runtime blocks, it has the settings that differ from the top-level block.
// The function "shorten" returns the name of a local path.
func Settings(inv *Inventory, shorten func(path string) string) map[string]Setting {
	all := settingList{shorten, map[string]Setting{}}
	for _, b := range topLevel().Blocks {
		if !b.Apart {
			all.blocks("", b, inv)
		}
	}
	host, ssh, kubelet, runtime := hostBlock(), sshBlock(true), kubeletBlock(), runtimeBlock()
	host.Blocks = nil
	for _, h := range inv.Hosts {
		name := HostBlock(h.Name)
		all.found[name] = Setting{Value: "", Block: true}
		all.body(name, host, declare(h))
		if h.Batch.Pool != "" {
			all.found[name+".pool"] = Setting{Value: h.Batch.Pool}
			all.found[fmt.Sprintf("pool %q.batch", h.Batch.Pool)] = Setting{Value: h.Batch.Size.String()}
		}
		all.overrides(name, ssh, &h.SSH, &inv.SSH)
		all.overrides(name, kubelet, h.Kubelet, &inv.Kubelet)
		all.overrides(name, runtime, h.Runtime, &inv.Runtime)
	}
	return all.found
}

type settingList struct {
	shorten func(string) string
	found   map[string]Setting
}

func (l settingList) overrides(host string, b *schema.Block, own, common any) {
	if reflect.ValueOf(own).IsNil() || reflect.DeepEqual(own, common) {
		return
	}
	mine, inherited := settingList{l.shorten, map[string]Setting{}}, settingList{l.shorten, map[string]Setting{}}
	mine.body(b.Name, b, own)
	inherited.body(b.Name, b, common)
	for _, side := range []settingList{mine, inherited} {
		for path := range side.found {
			if !reflect.DeepEqual(mine.found[path], inherited.found[path]) {
				l.found[host+"."+path] = mine.found[path]
			}
		}
	}
}

func (l settingList) blocks(prefix string, b *schema.Block, outer any) {
	for i, target := range b.Written(outer) {
		path, label := prefix+b.Name, ""
		if b.Label != nil && b.Many {
			path += " " + strconv.Quote(*b.LabelOf(target))
		} else if b.Label != nil {
			label = *b.LabelOf(target)
		}
		if l.found[path].Block { // signers can share their label
			path = fmt.Sprintf(`%s %d"`, strings.TrimSuffix(path, `"`), i+1)
		}
		l.found[path] = Setting{Value: label, Block: true}
		l.body(path, b, target)
	}
}

func (l settingList) body(path string, b *schema.Block, target any) {
	for _, a := range b.Attrs {
		if a.Alias || a.Meta || a.Refusal != nil || !b.Has(a, target) {
			continue
		}
		field := a.At(target)
		v := valueOf(field)
		if d, ok := field.(*int); ok && *d == 0 && a.Fallback != "" {
			v = cty.Zero
		}
		if v == cty.NilVal || isEmpty(v) && a.Fallback == "" {
			continue
		}
		leaves(path+"."+a.Name, v, func(path string, v cty.Value) {
			text := jsonText(v)
			s := Setting{Script: a.Kind.Name == script().Name || path == "backup.after", SSHConfig: leftToSSHConfig(target, a.Name)}
			s.Default = text == strings.ReplaceAll(a.Fallback, ", ", ",") || a.Fallback == "" && text == "false" && strings.HasSuffix(path, a.Name)
			decoder := json.NewDecoder(strings.NewReader(text))
			decoder.UseNumber()
			if _ = decoder.Decode(&s.Value); s.Value == nil { // in a chart's values, null deletes a default
				s.Value = json.RawMessage("null")
			}
			if slices.Contains(localPathKinds, a.Kind.Name) {
				s.Value = l.relative(s.Value, &s.Files)
			}
			if signer, ok := target.(*Signer); ok && field == any(&signer.Command) {
				for _, word := range slices.Concat(signer.Command, strings.Fields(strings.Join(signer.Command, " "))) { // any of them may be a script
					if path := filepath.Join(signer.Dir, word); !slices.Contains(s.Files, path) {
						s.Files = append(s.Files, path)
					}
				}
			}
			l.found[path] = s
		})
	}
	for _, nested := range b.Blocks {
		l.blocks(path+".", nested, target)
	}
}

// relative shortens the local paths in a value, and appends them to files.
func (l settingList) relative(value any, files *[]string) any {
	if list, ok := value.([]any); ok {
		for i := range list {
			list[i] = l.relative(list[i], files)
		}
	}
	path, _ := value.(string)
	if !filepath.IsAbs(path) {
		return value
	}
	*files = append(*files, path)
	return l.shorten(path)
}

func leftToSSHConfig(target any, attribute string) bool {
	var d Defaulted
	switch target := target.(type) {
	case *SSH:
		d = target.Defaulted
	case *Bastion:
		d = target.Defaulted
	default:
		return false
	}
	return map[string]bool{"user": d.User, "port": d.Port, "known_hosts": d.KnownHosts, "become": d.Become, "agent": d.Agent, "timeout": d.Timeout}[attribute]
}
