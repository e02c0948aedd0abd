package payload

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
)

// TestLargestWorkloadFits: a Start with it leaves room for a subnet's paths in a frame of 1 MiB,
// and a transaction holds the two rows that creating its instances writes, a batch and an instance.
func TestLargestWorkloadFits(t *testing.T) {
	spec := cluster.WorkloadSpec{
		Kind:        cluster.KindVM,
		Image:       "debian",
		CloudInit:   strings.Repeat("x", cluster.MaxCloudInit),
		SSHKeys:     slices.Repeat([]string{"ssh-rsa " + strings.Repeat("A", 8<<10-8)}, cluster.MaxSSHKeys),
		Environment: map[string]string{},
	}
	for n := range cluster.MaxEnvironment {
		spec.Environment[fmt.Sprintf("V%03d", n)] = strings.Repeat("x", 252)
	}
	for n := range cluster.MaxFiles {
		file := cluster.File{Target: fmt.Sprintf("/%02d", n) + strings.Repeat("/"+strings.Repeat("x", 254), 4)}
		file.SetBytes(make([]byte, cluster.MaxFileBytes/cluster.MaxFiles))
		spec.Files = append(spec.Files, file)
	}
	require.NoError(t, spec.WithDefaults().Validate())
	frame, err := Encode(Start{Spec: spec})
	require.NoError(t, err)
	row, err := json.Marshal(cluster.Instance{Spec: spec})
	require.NoError(t, err)
	if len(frame) > 800<<10 || len(row) > store.MaxRowBytes || 2*len(row) > store.MaxTransactionBytes {
		t.Errorf("the frame has %d bytes, and the row %d", len(frame), len(row))
	}
	t.Log(len(frame), len(row))
}
