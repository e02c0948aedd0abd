package cli

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/creack/pty"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// TestNext: the program's name alone says what there is, and commands that fit it.
func TestNext(t *testing.T) {
	dir := home(t)
	if code, out, errs := call(); code != 0 || errs != "" || !strings.HasPrefix(out, "There are no virtual machines yet.\n") || !strings.Contains(out, "  ccloudvm create debian-12 ") {
		t.Errorf("without instances: exit code %d, %s%s", code, out, errs)
	}
	if err := os.CopyFS(filepath.Join(dir, ".local/share/ccloudvm"), os.DirFS("../instance/testdata/first")); err != nil {
		t.Fatal(err)
	}
	if code, out, errs := call(); code != 0 || errs != "" || !strings.Contains(out, "  ccloudvm start web ") {
		t.Errorf("with a stopped instance: exit code %d, %s%s", code, out, errs)
	}
	if code, _, errs := call("copy", "a", "b", "web:"); code != exitState || strings.Count(errs, "web is not running") != 1 {
		t.Errorf("copies to a stopped instance: exit code %d, %s", code, errs)
	}
	for _, verb := range []string{"stop", "restart", "suspend", "resume"} { // none of them is about one that is off
		if code, out, errs := call(verb, "--all"); code != 0 || out+errs != "" {
			t.Errorf("%s --all: exit code %d, %s%s", verb, code, out, errs)
		}
	}
	for state, want := range map[ccloudvm.State]string{
		ccloudvm.StateRunning: "connect x", ccloudvm.StateStopped: "start x", ccloudvm.StateFailed: "status x", ccloudvm.StateUnresponsive: "workloads",
	} {
		if got := steps([]ccloudvm.Instance{{Name: "x", State: state}}, false); got[0][0] != want {
			t.Errorf("the first step with a machine that is %s is %q, want %q", state, got[0][0], want)
		}
	}
}

// TestOffers: at a terminal, somebody who wants a shell is asked before anything is made or
// started.
func TestOffers(t *testing.T) {
	dir := home(t)
	ask := func(answer string) (int, string) {
		keys, screen, err := pty.Open()
		if err != nil {
			t.Skip("no terminal can be made here: " + err.Error())
		}
		defer keys.Close()
		if _, err := io.WriteString(keys, answer); err != nil {
			t.Fatal(err)
		}
		var said bytes.Buffer
		code := Run(t.Context(), "test", []string{"shell"}, terminal.Streams{In: screen, Out: screen, Err: &said})
		screen.Close()
		return code, said.String()
	}
	if code, said := ask("n\n"); code != exitNotFound || !strings.Contains(said, "Create one from debian-12? It takes a minute or two. [Y/n]") {
		t.Errorf("without instances: exit code %d, %s", code, said)
	}
	if err := os.CopyFS(filepath.Join(dir, ".local/share/ccloudvm"), os.DirFS("../instance/testdata/first")); err != nil {
		t.Fatal(err)
	}
	if code, said := ask("\x04"); code != exitState || !strings.Contains(said, "web is stopped. Start it? [Y/n]") {
		t.Errorf("with a stopped instance: exit code %d, %s", code, said)
	}
}
