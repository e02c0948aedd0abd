package compose

import (
	"encoding/json"
	"errors"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

const reservedGroup = "%.70q is reserved for the groups of internal networks; use a name that does not begin with %s--"

// joinSecurityGroups applies the groups of a service's x-ciao. The names are the tenant's, and get
// no prefix.
func (s *service) joinSecurityGroups(names []string) {
	for _, name := range names {
		if IsGeneratedGroup(s.t.name, name) {
			s.refuse("x-ciao.security_groups", reservedGroup, name, s.t.name)
		}
	}
	s.spec.SecurityGroups = nonEmpty(names)
}

// countOwnGroups returns the number of groups in the x-ciao of a service, which may be inactive.
func (t *translator) countOwnGroups(service string) int {
	x, _ := t.Services[service].Extensions["x-ciao"].(map[string]any)
	names, _ := x["security_groups"].([]any)
	return len(names)
}

// declareSecurityGroups adds the groups of the top-level x-ciao, written as in a manifest.
func (t *translator) declareSecurityGroups() {
	k := key{"x-ciao", "security_groups"}
	x, _ := t.Extensions["x-ciao"].(map[string]any)
	if x["security_groups"] == nil {
		return
	}
	text, err := json.Marshal(map[string]any{"name": t.name, "security_groups": x["security_groups"]})
	var manifest config.Manifest
	if err == nil {
		manifest, err = config.ParseManifest("x-ciao", text)
	}
	if problems, ok := errors.AsType[yamlfile.Problems](err); ok {
		for _, p := range problems {
			t.refuseAt(t.locate(k), key{"x-ciao"}.at(strings.FieldsFunc(p.Path, func(r rune) bool { return r == '.' })...), "%s", p.Message())
		}
	} else if err != nil {
		t.refuse(k, "must be a list of at most %d groups, such as [{name: db, inbound: [{from: app, port: 5432}]}]", cluster.MaxTenantSecurityGroups)
	}
	for _, g := range manifest.SecurityGroups {
		if IsGeneratedGroup(t.name, g.Name) {
			t.refuse(k, reservedGroup, g.Name, t.name)
		}
		t.out.Files.AddSecurityGroup(g, func(string) string { return t.locate(k).String() })
	}
}
