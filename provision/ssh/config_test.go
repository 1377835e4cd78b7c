package ssh_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/kinstall/kinstall/provision/ssh"
)

// writeConfig creates a home directory with an SSH configuration. "DIR" in the files is replaced
// with the path of the .ssh directory.
func writeConfig(t *testing.T, files map[string]string) (dir string) {
	t.Helper()
	dir = filepath.Join(t.TempDir(), ".ssh")
	for name, content := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(strings.ReplaceAll(content, "DIR", dir)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestConfigLookup(t *testing.T) {
	dir := writeConfig(t, map[string]string{
		"config": `Include config.d/*
IdentityFile ~/.ssh/everywhere

Host "huashan" 10.88.0.1?
  HostName %h.mgmt.example.com
  User operator # as there is no root
  Port = 2222
  ProxyJump jump@gate1:2200,gate2
  UserKnownHostsFile /dev/null

Match host wudang,emei
  User fromMatch
Match host wudang exec "test -e /nowhere"
  ProxyJump nowhere
Match originalhost emei
  Port 23

Host *
  User everybody
  IdentitiesOnly yes
`,
		"config.d/work": "Host shaolin\n  User monk\n  IdentityFile DIR/monk\n  ProxyCommand \"/opt/a b/tsh\" proxy \"#1\" %n %h:%p\n  ProxyJump late\n  CertificateFile DIR/%n.pub\n  HostKeyAlias other\n",
	})
	c, err := ssh.ReadConfig(filepath.Join(dir, "config"))
	if err != nil {
		t.Fatal(err)
	}
	everywhere := filepath.Join(dir, "everywhere")
	for _, tt := range []struct {
		aliases []string
		want    ssh.Settings
	}{
		{[]string{"taishan", "10.88.0.99"}, ssh.Settings{Identities: []string{everywhere}, Untaken: []string{dir + "/config:19 (User for all machines)"}}},
		{[]string{"somebody", "10.88.0.14"}, ssh.Settings{HostName: "10.88.0.14.mgmt.example.com", User: "operator", Port: 2222,
			Identities: []string{everywhere}, IdentitiesOnly: true, Jumps: []ssh.Jump{{Address: "gate1", User: "jump", Port: 2200}, {Address: "gate2"}}}},
		{[]string{"wudang"}, ssh.Settings{User: "fromMatch", Identities: []string{everywhere}, IdentitiesOnly: true, Untaken: []string{dir + "/config:13 (Match)"}}},
		{[]string{"emei"}, ssh.Settings{User: "fromMatch", Port: 23, Identities: []string{everywhere}, IdentitiesOnly: true}},
		{[]string{"shaolin"}, ssh.Settings{User: "monk", Identities: []string{filepath.Join(dir, "monk"), everywhere}, IdentitiesOnly: true,
			ProxyCommand: `"/opt/a b/tsh" proxy "#1" shaolin %h:%p`, Certificates: []string{filepath.Join(dir, "shaolin.pub")},
			Untaken: []string{dir + "/config.d/work:7 (HostKeyAlias)"}}},
	} {
		if diff := cmp.Diff(tt.want, c.Lookup(tt.aliases...), cmpopts.EquateEmpty()); diff != "" {
			t.Errorf("%s (-want +got)\n%s", tt.aliases, diff)
		}
	}
	for alias, want := range map[string]string{"taishan": "everybody", "shaolin": ""} {
		if user, _ := c.GeneralLogin(alias); user != want {
			t.Errorf("the general user of %s is %q, want %q", alias, user, want)
		}
	}
}

func TestConfigMistakes(t *testing.T) {
	for _, tt := range []struct{ name, config, included, want string }{
		{"no pattern", "Host a\n  User x\nHost\n", "", "/config:3"},
		{"a port that is none", "Host a\n  Port ssh\n", "", "/config:2"},
		{"in an included file", "Include more\n", "Host a\nUser\n", "/more:2"},
	} {
		dir := writeConfig(t, map[string]string{"config": tt.config, "more": tt.included})
		if c, err := ssh.ReadConfig(filepath.Join(dir, "config")); err == nil || !strings.HasPrefix(err.Error(), dir+tt.want+": ") {
			t.Errorf("%s: %v, %v", tt.name, c, err)
		}
	}
	if c, err := ssh.ReadConfig(filepath.Join(t.TempDir(), "config")); err != nil || c.Lookup("a").User != "" {
		t.Errorf("without a file: %v", err)
	}
}

func TestConfigDefaultKeys(t *testing.T) {
	dir := writeConfig(t, map[string]string{"id_ed25519": "x"})
	c, err := ssh.ReadConfig(filepath.Join(dir, "config"))
	if err != nil {
		t.Fatal(err)
	}
	for socket, want := range map[string]int{"": 1, "/agent": 0} {
		t.Setenv("SSH_AUTH_SOCK", socket)
		if got := c.Complete(ssh.Target{Agent: true}, ssh.Open{KeyFiles: true}, "huashan").Identities; len(got) != want {
			t.Errorf("with the agent at %q: %q", socket, got)
		}
	}
	if got := c.Complete(ssh.Target{}, ssh.Open{}, "huashan").Identities; len(got) != 0 {
		t.Errorf("beside the inventory's own: %q", got)
	}
}

func TestConfigComplete(t *testing.T) {
	t.Setenv("SSH_AUTH_SOCK", "/agent")
	dir := writeConfig(t, map[string]string{"config": `Host huashan
  HostName 10.0.0.9
  User operator
  ProxyJump gate1,gate2
Host gate1
  HostName 192.0.2.1
  User first
Host gate2
  ProxyJump elsewhere
Host gate*
  Port 2200
`})
	c, err := ssh.ReadConfig(filepath.Join(dir, "config"))
	if err != nil {
		t.Fatal(err)
	}
	said := ssh.Target{Name: "huashan", Address: "10.88.0.14", User: "root", Port: 22, Agent: true, KnownHosts: "/known"}
	if diff := cmp.Diff(said, c.Complete(said, ssh.Open{}, "huashan")); diff != "" {
		t.Errorf("what is said is not kept\n%s", diff)
	}
	got := c.Complete(said, ssh.Open{Address: true, User: true, Port: true, KeyFiles: true, Bastion: true}, "huashan")
	if got.Address != "10.0.0.9" || got.User != "operator" || got.Port != 22 {
		t.Errorf("%+v", got)
	}
	second := got.Bastion
	if second == nil || second.Address != "gate2" || second.Port != 2200 || second.User == "" || second.KnownHosts != "/known" {
		t.Fatalf("%+v", second)
	}
	if first := second.Bastion; first == nil || first.Address != "192.0.2.1" || first.User != "first" || first.Bastion != nil {
		t.Errorf("%+v", first)
	}
}

func TestConfigExpandsPortToken(t *testing.T) {
	for line, want := range map[string]string{"": "key-22", "Port 21": "key-21", "Port 2222": "key-2222"} {
		dir := writeConfig(t, map[string]string{"config": "Host huashan\n  IdentityFile DIR/key-%p\n  " + line + "\n"})
		c, err := ssh.ReadConfig(filepath.Join(dir, "config"))
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff([]string{filepath.Join(dir, want)}, c.Lookup("huashan").Identities); diff != "" {
			t.Errorf("%q (-want +got)\n%s", line, diff)
		}
	}
}
