package cli

import (
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
)

func TestLongReasonIsPrintedOnceInFull(t *testing.T) {
	const long = "waiting for a connected compute node that supports backups, and suits the instances with the data"
	var out strings.Builder
	line := display.NewProgress(&out)
	for _, reason := range []string{"waiting for db to stop", long, long} {
		showCopy(line)(reason, cluster.CopyProgress{})
	}
	if strings.Count(out.String(), "waiting") != 1 || !strings.Contains(out.String(), long) {
		t.Errorf("it printed %q", out.String())
	}
}
