package cli

import (
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

func TestRestoreWithoutANodeIsAnnouncedOnce(t *testing.T) {
	var out strings.Builder
	line := newProgress(&out)
	for _, reason := range []string{"waiting for db to stop", state.NoRestoreNode, state.NoRestoreNode} {
		line.copying(reason, cluster.CopyProgress{})
	}
	if strings.Count(out.String(), "waiting") != 1 {
		t.Errorf("it printed %q", out.String())
	}
}
