package cluster

import (
	"errors"
	"strings"
	"testing"
)

func TestAnyNodeIsValidated(t *testing.T) {
	for name, test := range map[string]struct {
		edit func(*WorkloadSpec)
		want string
	}{
		"disks that the cluster places": {func(*WorkloadSpec) {}, ""},
		"a container":                   {func(s *WorkloadSpec) { s.Kind, s.Image, s.Volumes = KindContainer, "nginx", nil }, ""},
		"a root disk":                   {func(s *WorkloadSpec) { s.Image = "debian" }, "begin volumes with {image: debian}"},
		"a local volume":                {func(s *WorkloadSpec) { s.Volumes[1].Storage = StorageLocal }, "volumes[1].storage: restart: any-node needs"},
		"a required host":               {func(s *WorkloadSpec) { s.Requirements.Hostname = "second" }, "requires one node"},
		"a group":                       {func(s *WorkloadSpec) { s.Requirements.Together = "db" }, "remove requirements.together"},
	} {
		spec := WorkloadSpec{Kind: KindVM, Restart: RestartAnyNode, Volumes: []VolumeSpec{{Image: "debian"}, {SizeMiB: 8}}}
		test.edit(&spec)
		err := spec.WithDefaults().Validate()
		problems, _ := errors.AsType[Problems](err)
		if test.want == "" && err != nil || test.want != "" && (len(problems) != 1 || !strings.Contains(err.Error(), test.want)) {
			t.Errorf("%s: got %v, want %q", name, err, test.want)
		}
	}
}
