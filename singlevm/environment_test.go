package singlevm

import (
	"os/exec"
	"testing"
)

// TestEnvironment checks that a shell that evaluates the output finds the programs and keeps its
// own PATH.
func TestEnvironment(t *testing.T) {
	s := &Setup{config: Config{Programs: "/opt/my tools/$it's"}, layout: Layout{"/var/lib/our cluster"}}
	text, err := s.environmentText("blue", "id")
	if err != nil {
		t.Fatal(err)
	}
	shell := exec.Command("sh", "-c", `eval "$1"; printf '%s\n' "$PATH" "$CIAO_CONFIG"`, "sh", text)
	shell.Env = []string{"PATH=/usr/bin:/my bin"}
	out, err := shell.Output()
	if want := "/opt/my tools/$it's:/usr/bin:/my bin\n" + s.layout.ClusterFile() + "\n"; string(out) != want || err != nil {
		t.Errorf("the shell has\n%s%v, want\n%s", out, err, want)
	}
}
