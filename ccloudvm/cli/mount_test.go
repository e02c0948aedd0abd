package cli

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/ciaocloud/ciao/internal/require"
)

// mountsWhileItRuns gives a running guest more directories than it has ports for. They outlive a
// suspension, and one that goes makes room for the one that waited.
func (p *binary) mountsWhileItRuns(name string) {
	t := p.t
	t.Helper()
	var folders []string
	for _, letter := range []string{"a", "b", "c", "d", "e"} {
		folder := filepath.Join(p.dir, "late", letter+` Zoë's "R&D", $(old) \n #1`)
		require.NoError(t, os.MkdirAll(folder, 0o755))
		require.NoError(t, os.WriteFile(filepath.Join(folder, "file"), []byte(letter), 0o644))
		folders = append(folders, folder)
	}
	sees := func(when, want string) {
		t.Helper()
		if got := p.must("run", name, "--", "sh", "-c", `cat "$0"/late/*/file`, p.dir); got != want {
			t.Errorf("%s the guest sees %q, want %q", when, got, want)
		}
	}
	p.must(append([]string{"mount", name, folders[0] + ",ro"}, folders[1:]...)...)
	if !strings.Contains(p.said, "restarts: mounts") {
		t.Errorf("nothing is said of the directory that has to wait: %q", p.said)
	}
	sees("at once", "abcd")
	p.must("run", name, "--", "sudo", "sh", "-c", `mount -o remount,rw "$0"; ! touch "$0/new" && touch "$1/new"`, folders[0], folders[1])
	p.must("suspend", name)
	p.must("resume", name)
	sees("after a suspension", "abcd")
	p.must("unmount", name, folders[1])
	sees("without one of them", "acde")
	p.must("unmount", name, folders[2])
	p.must("mount", folders[2], name+":/srv/c")
	p.must("run", name, "--", "grep", "-q", "c", "/srv/c/file")
	p.must("unmount", name, folders[2])
	p.must("mount", folders[2], name+":~/go/src/c")
	p.must("run", name, "--", "sh", "-c", "cat ~/go/src/c/file && mkdir ~/go/pkg ~/go/src/d") // the way to it is the user's
	p.must("unmount", name+":~/go/src/c")
}
