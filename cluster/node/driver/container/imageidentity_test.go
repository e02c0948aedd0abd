package container

import (
	"slices"
	"testing"

	"github.com/docker/docker/api/types/image"
)

func TestImageIdentitiesAcrossNodes(t *testing.T) {
	of := func(id, digest string, layers ...string) image.InspectResponse {
		found := image.InspectResponse{ID: id, RootFS: image.RootFS{Layers: layers}}
		if digest != "" {
			found.RepoDigests = []string{"postgres@" + digest}
		}
		return found
	}
	old, advanced := of("id17", "d17", "os", "17"), of("id18", "d18", "os", "18")
	for name, c := range map[string]struct {
		source []string
		target image.InspectResponse
		same   bool
	}{
		"the tag has advanced":       {identities(old), advanced, false},
		"another architecture":       {identities(old), of("arm", "d17", "arm-os", "arm-17"), true},
		"loaded into another store":  {identities(old), of("manifest", "", "os", "17"), true},
		"kept, and its base":         {baseIdentities(of("kept", "", "os", "17", "own"), advanced), old, true},
		"kept, and the advanced tag": {baseIdentities(of("kept", "", "os", "17", "own"), advanced), advanced, false},
		"flattened":                  {baseIdentities(of("kept", "", "all"), old), old, true},
	} {
		if same := slices.ContainsFunc(identities(c.target), func(id string) bool { return slices.Contains(c.source, id) }); same != c.same {
			t.Errorf("%s: same is %t", name, same)
		}
	}
}
