package cli

import (
	"testing"

	"github.com/ciaocloud/ciao/cluster/api"
)

func TestAnonymousVolumesOfSimilarServices(t *testing.T) {
	for _, c := range []struct {
		name, target string
		want         bool
	}{
		{"db-1-data", "/data", true},
		{"db-12-facade", "/facade", true},
		{"db-1-my-data-0a1b2c", "/my_data", true},
		{"db-1-short-0a1b2c", "/shortened", true},
		{"db-2-1-data", "/data", false},
		{"db-2-copy-1-data", "/data", false},
		{"db-2-1-my-data-0a1b2c", "/my_data", false},
		{"db-1-backup", "/data", false},
	} {
		v, w := api.Volume{Name: c.name, LastTarget: c.target}, api.Workload{Volumes: []api.VolumeSpec{{Target: c.target}}}
		if got := isAnonymous(v, api.Service{Name: "db"}, w); got != c.want {
			t.Errorf("%s at %s: got %v", c.name, c.target, got)
		}
	}
}
