package container

import (
	"fmt"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/system"
)

func TestCDIProblem(t *testing.T) {
	enabled := system.Info{CDISpecDirs: []string{"/etc/cdi"}}
	listed := enabled
	listed.DiscoveredDevices = []system.DeviceInfo{{Source: "cdi", ID: "example.org/gpu=0"}}
	for _, c := range []struct {
		info      system.Info
		api, want string
	}{{system.Info{}, "1.41", "not enabled"}, {enabled, "1.45", "<nil>"}, {enabled, "1.50", "has no CDI device"}, {listed, "1.50", "<nil>"}} {
		if got := fmt.Sprint(cdiProblem(c.info, c.api, "example.org/gpu=0")); !strings.Contains(got, c.want) {
			t.Errorf("API %s: got %s, want %s", c.api, got, c.want)
		}
	}
}

func TestRuntimesThatBypassGrants(t *testing.T) {
	runtimes := map[string]system.RuntimeWithStatus{"gpu": {Runtime: system.Runtime{Path: "/usr/bin/nvidia-container-runtime"}}}
	for name, bypasses := range map[string]bool{"runc": false, "": false, "nvidia": true, "amd": true, "gpu": true} {
		if got := RuntimeProblem(system.Info{DefaultRuntime: name, Runtimes: runtimes}); (got != "") != bypasses {
			t.Errorf("%q: got %q", name, got)
		}
	}
}
