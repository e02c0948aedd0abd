package seed_test

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/seed"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/google/go-cmp/cmp"
)

func TestSeedIsReadBackByAnotherProgram(t *testing.T) {
	require.Command(t, "xorriso")
	dir := t.TempDir()
	iso := filepath.Join(dir, "seed.iso")
	user := "#cloud-config\nhostname: first\n"
	device := seed.Interface{Name: "eth0", MAC: "52:54:00:12:34:56"}
	if err := seed.Write(iso, seed.Seed{InstanceID: "i-1", Hostname: "first", PublicKeys: []string{"a b", "c"}, UserData: []byte(user), Interface: device}); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(iso); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("mode = %v, %v; want 0600", info.Mode(), err)
	}
	out, err := exec.Command("xorriso", "-indev", iso, "-osirrox", "on", "-extract", "/", filepath.Join(dir, "out"), "-pvd_info").CombinedOutput()
	if err != nil {
		t.Fatalf("xorriso: %v\n%s", err, out)
	}
	if !bytes.Contains(out, []byte("Volume Id    : cidata")) {
		t.Errorf("label is not cidata:\n%s", out)
	}
	got := map[string]string{}
	entries, err := os.ReadDir(filepath.Join(dir, "out"))
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		b, err := os.ReadFile(filepath.Join(dir, "out", e.Name()))
		if err != nil {
			t.Fatal(err)
		}
		got[e.Name()] = string(b)
	}
	want := map[string]string{
		"user-data": user,
		"meta-data": "instance-id: \"i-1\"\nlocal-hostname: \"first\"\npublic-keys: [\"a b\",\"c\"]\n",
		"network-config": `version: 2
ethernets:
  "eth0":
    # The MAC address is the only match that every distribution's cloud-init renders.
    match:
      macaddress: "52:54:00:12:34:56"
    set-name: "eth0"
    dhcp4: true
`,
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("files (-want +got):\n%s", d)
	}
}

func TestWriteKeepsWhatAnEarlierReleaseAccepted(t *testing.T) {
	for _, text := range []string{"runcmd: [[sh:, x]]", "write_files: [{path:y}]", "hostname: caf\xe9"} {
		for _, accepted := range []bool{false, true} {
			s := seed.Seed{InstanceID: "i", UserData: []byte("#cloud-config\n" + text + "\n"), Accepted: accepted}
			if err := seed.Write(filepath.Join(t.TempDir(), "seed.iso"), s); (err == nil) != accepted {
				t.Errorf("%q with Accepted = %t: %v", text, accepted, err)
			}
		}
	}
}

func TestWriteRefusesAndLeavesNothing(t *testing.T) {
	for _, c := range []struct {
		name string
		seed seed.Seed
		want string
	}{
		{"no id", seed.Seed{}, "no instance id"},
		{"broken", seed.Seed{InstanceID: "i", UserData: []byte("#cloud-config\nruncmd: no\n")}, "line 2"},
		{"huge", seed.Seed{InstanceID: "i", UserData: make([]byte, 2<<20)}, "at most"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			err := seed.Write(filepath.Join(dir, "seed.iso"), c.seed)
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("Write = %v, want %q", err, c.want)
			}
			if left, _ := os.ReadDir(dir); len(left) != 0 {
				t.Errorf("left %v", left)
			}
		})
	}
}

func TestValidate(t *testing.T) {
	for _, c := range []struct{ name, config, want string }{
		{"good", "#cloud-config\nruncmd:\n- echo hello\n- [echo, hello, 1]\npackages: [a, b]\nwrite_files:\n- path: /x\n", ""},
		{"empty", "#cloud-config\n", ""},
		{"unknown key", "#cloud-config\nsomething_new: 1\n", ""},
		{"null", "#cloud-config\nruncmd:\n", ""},
		{"anchors", "#cloud-config\nx: &a [ls]\nruncmd: *a\n", ""},
		{"not YAML", "#cloud-config\nruncmd: [\n", "line 2"},
		{"tab", "#cloud-config\nruncmd:\n\t- ls\n", "line 3"},
		{"a list", "#cloud-config\n- a\n", "line 2, column 1: must be a mapping"},
		{"text", "#cloud-config\nhello\n", "must be a mapping"},
		{"runcmd is text", "#cloud-config\nruncmd: ls\n", "line 2, column 9: runcmd must be a list"},
		{"colon in a command", "#cloud-config\nruncmd:\n- echo a\n- echo done: yes\n", "line 4"},
		{"list in a command", "#cloud-config\nruncmd:\n- [a, [b]]\n", "runcmd[0][1] must be text"},
		{"hostname is a list", "#cloud-config\nhostname: [a]\n", "hostname must be text"},
		{"upgrade is text", "#cloud-config\npackage_upgrade: maybe\n", "package_upgrade must be true or false"},
		{"file without path", "#cloud-config\nwrite_files:\n- content: x\n", "write_files[0] has no path"},
		{"twice", "#cloud-config\nruncmd: []\nruncmd: []\n", "line 3"},
		{"an empty second document", "#cloud-config\na: 1\n---\n", "line 3, column 1: a second document"},
		{"a template that was not filled in", "#cloud-config\nhostname: a\nx: {{ b }}\n", "a key must be text"},
		{"what only PyYAML accepts", "#cloud-config\r\n---\r\nruncmd:\r\n- [wget, -O, -, \"\\ud83e\\udd8a\"]#get\r\n", ""},
		{"deep nesting", "#cloud-config\na: " + strings.Repeat("[", 60_000), "nested deeper"},
		{"an alias bomb", "#cloud-config\na: &a [" + strings.Repeat("x,", 999) + "]\nb: [" + strings.Repeat("*a,", 999) + "]", "aliases expanded"},
		{"two documents", "#cloud-config\na: 1\n---\nb: 2\n", "a second document"},
	} {
		t.Run(c.name, func(t *testing.T) {
			err := seed.Validate([]byte(c.config))
			switch {
			case c.want == "" && err != nil:
				t.Errorf("Validate = %v, want nil", err)
			case c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)):
				t.Errorf("Validate = %v, want %q", err, c.want)
			}
		})
	}
}

func FuzzValidate(f *testing.F) {
	f.Add([]byte("#cloud-config\nruncmd:\n- ls\n"))
	f.Add([]byte("write_files: [{path: x}]"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if err := seed.Validate(b); err != nil && err.Error() == "" {
			t.Error("an error without words")
		}
	})
}
