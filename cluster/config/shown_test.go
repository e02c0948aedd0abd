package config

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/api"
)

// `ciao apply` reads the output of `ciao show`, so it must use or ignore each field of the API.
func TestEveryShownFieldIsKnown(t *testing.T) {
	keys := func(value any) (all []string) {
		for _, field := range reflect.VisibleFields(reflect.TypeOf(value)) {
			for _, tag := range []string{"json", "yaml"} {
				names, _, _ := strings.Cut(field.Tag.Get(tag), ",")
				all = append(all, strings.Fields(names)...)
			}
		}
		return all
	}
	for _, c := range []struct{ shown, file any }{
		{api.Instance{}, shownInstance{}},
		{api.Service{}, shownService{}},
		{api.Job{}, shownJob{}},
		{api.Workload{}, workloadFile{}},
		{api.SecurityGroup{}, securityGroupFile{}},
	} {
		// Ignoring these would create something else than was shown, so they are refused.
		known := append(keys(c.file), "redacted", "network", "dns_name")
		if unknown := slices.DeleteFunc(keys(c.shown), func(key string) bool { return slices.Contains(known, key) }); len(unknown) > 0 {
			t.Errorf("%T refuses %s", c.file, unknown)
		}
	}
}
