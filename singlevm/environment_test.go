package singlevm

import (
	"os/exec"
	"testing"
)

// TestEnvironment checks that a shell that evaluates the output finds the programs and keeps its
// own PATH.
func TestEnvironment(t *testing.T) {
	for programs, path := range map[string]string{
		"/opt/my tools/$it's": "/opt/my tools/$it's:/my bin:/usr/bin",
		"/usr/bin":            "/my bin:/usr/bin:/usr/bin",
	} {
		s := &Setup{config: Config{Programs: programs}, layout: Layout{"/var/lib/our cluster"}}
		text, err := s.environmentText("blue", "id")
		if err != nil {
			t.Fatal(err)
		}
		shell := exec.Command("sh", "-c", `eval "$1"; printf '%s\n' "$PATH" "$CIAO_CONFIG"`, "sh", text)
		shell.Env = []string{"PATH=/my bin:/usr/bin"}
		out, err := shell.Output()
		if want := path + "\n" + s.layout.ClusterFile() + "\n"; string(out) != want || err != nil {
			t.Errorf("the shell has\n%s%v, want\n%s", out, err, want)
		}
	}
}
