package compose

import (
	"slices"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
)

func TestPlatformNamesItsWorkload(t *testing.T) {
	p := withKeys(t, "platform: linux/AArch64/v8")
	want := []Platform{{p.Files.Services[0].Aliases[0], p.Files.Workloads[0].Name, cluster.ARM64}}
	if !slices.Equal(p.Platforms, want) {
		t.Errorf("the platforms are %v, want %v", p.Platforms, want)
	}
}
