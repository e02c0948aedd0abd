package cli

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
)

// TestDevelopmentVMCacheTravels moves a project's cache to empty homes: by an archive, and by tar.
func TestDevelopmentVMCacheTravels(t *testing.T) {
	require.Slow(t)
	require.Command(t, "git")
	t.Parallel()
	var requests atomic.Int32
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		w.WriteHeader(http.StatusBadGateway)
	}))
	defer proxy.Close()
	first := build(t)
	first.env = []string{"HTTP_PROXY=" + proxy.URL, "HTTPS_PROXY=" + proxy.URL}
	top := first.dir
	first.onHost(`git init -qb main origin; cd origin; printf %s "$0" > ccloudvm.yaml; echo main > branch; echo 1 > uv.lock
git add .; git -c user.name=a -c user.email=a@example.com commit -qm first; git clone -q "$PWD" ../first; git clone -q "$PWD" ../second`, installing)
	first.dir = filepath.Join(top, "first")
	first.must("run", "--rm", "--trust", "--", "true")
	archive := filepath.Join(top, "cache.tar.zst")
	first.must("cache", "export", archive)
	if code, _ := first.call("", "cache", "export", "uv.lock"); code != exitExists {
		t.Errorf("an export over a file of the user's: exit code %d", code)
	}
	key, err := os.ReadFile(filepath.Join(first.home, "ccloudvm/id_ed25519.pub"))
	require.NoError(t, err)

	newHome := func(dir string) *binary {
		p := &binary{t: t, path: first.path, home: t.TempDir(), dir: filepath.Join(top, dir)}
		p.env = append([]string{"CCLOUDVM_CACHE=" + filepath.Join(p.home, "images")}, first.env...)
		t.Cleanup(func() { p.call("", "delete", "--all") })
		return p
	}
	// --output logs in with the home's own key.
	uses := func(p *binary, phase string, flags ...string) {
		t.Helper()
		before := requests.Load()
		out := p.must(append(append([]string{"run", "--rm", "--trust", "--output", "/etc/hostname:" + p.home + "/"}, flags...), "--", "sh", "-c", "cat deps/log ~/.ssh/authorized_keys")...)
		if !strings.HasPrefix(out, "main\nmain\n") || strings.Contains(out, string(key)) || (phase == "boot") != strings.Contains(p.said, "] boot") || strings.Contains(p.said, "provisioning") || requests.Load() != before {
			t.Errorf("after %d requests, the guest has %q; want the cached install by a %s, without the exporter's key", requests.Load()-before, out, phase)
		}
	}
	for phase, flags := range map[string][]string{"wake": nil, "boot": {"--mem", "900M"}} {
		p := newHome("second")
		p.must("cache", "import", archive)
		uses(p, phase, flags...)
		if phase == "boot" {
			uses(p, "wake", flags...)
			continue
		}
		moved := newHome("second")
		p.onHost(`tar -C "$0" -c images ccloudvm/layers | tar -C "$1" -x; rm -rf "$0"/*`, p.home, moved.home)
		uses(moved, "wake")
	}
}
