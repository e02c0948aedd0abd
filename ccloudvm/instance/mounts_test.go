package instance

import (
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm"
)

func TestSortShares(t *testing.T) {
	started := []ccloudvm.Share{{Mount: ccloudvm.Mount{Tag: "src", Path: "/src"}, Backend: ccloudvm.Backend9P}}
	for name, test := range map[string]struct {
		mount       ccloudvm.Mount
		there, late int
	}{
		"as it was started":          {ccloudvm.Mount{Tag: "src", Path: "/src"}, 1, 0},
		"a new one":                  {ccloudvm.Mount{Tag: "data", Path: "/data", ReadOnly: true}, 0, 1},
		"the tag of another folder":  {ccloudvm.Mount{Tag: "src", Path: "/data"}, 0, 0},
		"read-only, where it writes": {ccloudvm.Mount{Tag: "src", Path: "/src", ReadOnly: true}, 0, 0},
		"a model that no port has":   {ccloudvm.Mount{Tag: "data", Path: "/data", SecurityModel: "mapped-xattr"}, 0, 0},
	} {
		there, late := sortShares([]ccloudvm.Share{{Mount: test.mount, Backend: ccloudvm.Backend9P}}, started)
		if len(there) != test.there || len(late) != test.late {
			t.Errorf("%s: there are %v, and %v can be plugged in", name, there, late)
		}
	}
}
