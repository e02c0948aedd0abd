package nouns

import (
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func TestContainerKeysAreShownOnlyIfSet(t *testing.T) {
	var out strings.Builder
	w := api.Workload{Options: cluster.Options{
		Ulimits: map[string]cluster.Ulimit{"nofile": {Soft: 64, Hard: -1}},
		Health:  &cluster.Health{FromImage: true, Retries: 5},
	}}
	err := terminal.Show(&out, terminal.Output{Format: "table"}, any(w), Erase(Workloads).DetailColumns())
	if text := out.String(); err != nil || strings.Contains(text, "read only") || strings.Contains(text, "sysctls") ||
		!strings.Contains(text, "nofile=64:unlimited\n") || !strings.Contains(text, "the image's HEALTHCHECK; retries 5\n") {
		t.Errorf("%v:\n%s", err, text)
	}
}
