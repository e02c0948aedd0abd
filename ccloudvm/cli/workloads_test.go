package cli

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/create"
	"github.com/ciaocloud/ciao/internal/require"
)

// TestWorkloadFiles: a file that show prints is a workload, check reads it, and explain says where
// all of it comes from.
func TestWorkloadFiles(t *testing.T) {
	require.Command(t, "qemu-system-x86_64")
	dir := home(t)
	t.Setenv("HTTP_PROXY", "http://me:secret@proxy:3128")
	_, text, _ := call("workloads", "show", "docker")
	mine, config := filepath.Join(dir, "mine.yaml"), filepath.Join(dir, "user-data")
	for name, text := range map[string]string{mine: text, config: "#cloud-config\ntimezone: Asia/Tokyo\nruncmd: [last]\nfuture: 1\n"} {
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if code, out, errs := call("workloads", "check", mine, config); code != 0 || errs != "" ||
		out != mine+" can be created\nwarning: "+config+":4:1: future: cloud-init has no such key and will ignore it\n"+config+" can be created\n" {
		t.Errorf("check: %d, %q, %q", code, out, errs)
	}
	code, out, errs := call("workloads", "explain", mine, "--cloud-init", config)
	for _, want := range []string{
		"# " + config + ", which inherits from " + mine + ", which inherits from embedded:debian-13",
		"base_image: debian-13 # embedded:debian-13:", "  mem_mib: 2048 # " + mine + ":", "timezone: Asia/Tokyo # " + config + ":2:1\n",
		"- last # " + config + ":3:10\n", "\n# qemu-system-x86_64 -name guest=mine,",
	} {
		if code != 0 || !strings.Contains(out, want) {
			t.Errorf("explain (%d, %q) does not say %q:\n%s", code, errs, want, out)
		}
	}
	if strings.Contains(out, "secret") {
		t.Errorf("explain shows a password:\n%s", out)
	}
	var plan create.Plan
	if _, out, errs := call("workloads", "explain", mine, "-o", "json"); json.Unmarshal([]byte(out), &plan) != nil || plan.Spec.VM.CPUs != 2 ||
		!strings.HasPrefix(plan.Origins["spec.vm.cpus"], mine+":") || len(plan.QEMU) < 10 {
		t.Errorf("explain -o json: %s%s", out, errs)
	}
}
