package cli

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/internal/require"
)

// TestImages: a disk of the user's own is imported, listed while an instance needs it, and removed
// when none does.
func TestImages(t *testing.T) {
	require.QEMU(t)
	dir := home(t)
	t.Setenv(image.CacheVariable, "")
	disk := filepath.Join(dir, "mine.qcow2")
	if out, err := exec.CommandContext(t.Context(), "qemu-img", "create", "-q", "-f", "qcow2", disk, "1M").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	must := func(args ...string) string {
		t.Helper()
		code, out, errs := call(args...)
		if code != 0 {
			t.Fatalf("%v: exit code %d, %s", args, code, errs)
		}
		return out + errs
	}
	out := must("image", "import", disk)
	digest, ok := strings.CutPrefix(strings.Split(out, "\n")[1], "base_image_digest: ")
	if !ok || !strings.HasPrefix(out, "base_image_url: file://"+disk+"\n") {
		t.Errorf("import: %s", out)
	}
	record := filepath.Join(dir, ".local/share/ccloudvm/instances/vm/instance.json")
	require.NoError(t, os.MkdirAll(filepath.Dir(record), 0o700))
	blob := filepath.Join(dir, ".cache/ccloudvm/images/blobs", strings.Replace(digest, ":", "-", 1))
	require.NoError(t, os.WriteFile(record, fmt.Appendf(nil, `{"version": 1, "complete": true, "image": {"disk": %q}}`, blob), 0o600))
	must("prune")
	if out := must("image", "list", "-f", "{{.name}} {{.used_by}}"); out != "mine.qcow2 [vm]\n" {
		t.Errorf("an image that is needed: %q", out)
	}
	if out := must("du", "-f", "{{.what}} {{.name}}"); out != "instance vm\nimage mine.qcow2\n" {
		t.Errorf("du: %q", out)
	}
	must("delete", "vm")
	programs := filepath.Join(dir, ".cache/ccloudvm/images/built/0123")
	require.NoError(t, os.Mkdir(programs, 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(programs, "image.json"), []byte(`{"name": "programs", "format": "files", "origin": "built"}`), 0o600))
	must("image", "prune", "--dry-run")
	if _, err := os.Stat(blob); err != nil {
		t.Errorf("a dry run: %v", err)
	}
	must("image", "prune")
	if out := must("image", "ls", "-f", "{{.name}}"); out != "programs\n" {
		t.Errorf("prune must keep only the images of bat: %q", out)
	}
	must("prune", "--all")
	if out := must("image", "ls", "-f", "{{.name}}"); out != "" {
		t.Errorf("after prune: %q", out)
	}
	must("image", "import", disk)
	require.NoError(t, exec.Command("qemu-img", "resize", "-q", disk, "2M").Run())
	if out := must("image", "import", disk); strings.Contains(out, digest) {
		t.Errorf("a file that has changed is not imported again: %s", out)
	}
	if code, _, errs := call("image", "import", "nowhere.qcow2"); code != exitNotFound || !strings.Contains(errs, "no such file") {
		t.Errorf("import of nothing: exit code %d, %s", code, errs)
	}
	if code, _, errs := call("image", "build", "debian-99"); code != exitNotFound || !strings.Contains(errs, "debian-12") {
		t.Errorf("an unknown image: exit code %d, %s", code, errs)
	}
}

func TestChanges(t *testing.T) {
	known := map[string]change{}
	vm := func(name string, state ccloudvm.State) ccloudvm.Instance {
		return ccloudvm.Instance{Name: name, State: state}
	}
	var got []string
	for _, list := range [][]ccloudvm.Instance{
		{vm("a", ccloudvm.StateRunning), vm("b", ccloudvm.StateRunning), vm("c", ccloudvm.StateRunning)},
		{vm("a", ccloudvm.StateRunning), vm("b", ccloudvm.StateStopped)},
		{vm("a", ccloudvm.StateRunning)},
	} {
		var news []string
		for _, e := range changes(known, list, []string{"a", "b"}, time.Now()) {
			news = append(news, e.Name+" "+string(e.State))
		}
		got = append(got, strings.Join(news, ", "))
	}
	if diff := cmp.Diff([]string{"a running, b running", "b stopped", "b deleted"}, got); diff != "" {
		t.Errorf("changes (-want +got):\n%s", diff)
	}
}
