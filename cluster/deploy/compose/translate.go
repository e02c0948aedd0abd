package compose

import (
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
)

// translator turns a source into a Project. Names and volume sharing are computed over all
// services, so that they do not depend on profiles. Only the active services are validated.
type translator struct {
	*report
	*source
	existing
	name string // the project's name in the cluster
	out  *Project

	serviceNames map[string]string // by Compose's name
	secretNames  map[string]string // by Docker's name
	links        map[string][]string
	builders     map[string]string               // the service that builds each tag
	proxy        map[string]string               // by the keys of EnvProxy
	proposals    map[cluster.HostResource]string // the names for missing grants
	storage
	published []publishedPort
	// used has the top-level definitions that an active service refers to, by key.id.
	used map[string]bool
	// applied has the keys that are usually ignored, but that a route has used, by key.id.
	applied map[string]bool

	routeClaims    config.RouteClaims
	appliesTraefik bool
	middlewares    map[string]traefikLabels // of all services; nil until they are needed
	attached       map[string]bool          // the middlewares that translated routers use
	labelUsers     map[string]label         // the users of basicauth middlewares, by the name of their secret
	static         *traefikStatic           // nil until it is needed
}

func translate(r *report, from *source, known existing) *Project {
	t := &translator{report: r, source: from, existing: known, name: projectName(from.Name), used: map[string]bool{}}
	t.out = &Project{Files: &config.Files{Manifest: config.Manifest{Name: t.name}}}
	t.out.Replaced, t.proposals = map[string]string{}, map[cluster.HostResource]string{}
	t.serviceNames = from.clusterNames()
	t.nameSecrets()
	t.findLinks()
	t.readProxy()
	t.findBuilders()
	t.planStorage()
	t.readRouteSettings()
	for _, name := range t.startOrder() {
		if !t.full() {
			t.addService(name)
		}
	}
	t.out.Inactive = from.inactive(t.serviceNames)
	t.listForeign()
	t.judgeNetworks()
	t.declareSecurityGroups()
	t.isolate()
	t.judgeKeys(t.written, nil, "")
	t.checkExtensions(t.written, nil)
	if x, _ := t.written["x-ciao"].(map[string]any); x["repositories"] != nil {
		t.refuse(key{"x-ciao", "repositories"}, "a repository backs up the whole tenant, not one project; declare it under `repositories` in a manifest, for `ciao apply`")
	}
	t.recordPaths()
	t.out.Notes, t.out.NotePlaces = t.noteLines()
	return t.out
}

func (t *translator) warn(k key, format string, args ...any) {
	switch n := len(t.out.Warnings); {
	case n < maxProblems:
		t.out.Warnings = append(t.out.Warnings, Problem{Place: t.locate(k).String(), Key: k.String(), Text: fmt.Sprintf(format, args...)}.String())
	case n == maxProblems:
		t.out.Warnings = append(t.out.Warnings, "the Compose project has more warnings")
	}
}

// clusterNames maps the Compose name of each service to its name in the cluster.
func (s *source) clusterNames() map[string]string {
	texts := map[string]string{}
	for name := range s.Services {
		texts[name] = projectName(s.Name) + "-" + name
	}
	return distinct(texts, maxUploadName)
}

func (s *source) inactive(clusterNames map[string]string) (names []string) {
	for _, name := range sorted(s.Services) {
		if !s.active[name] {
			names = append(names, clusterNames[name])
		}
	}
	return names
}

// use records a reference to a top-level definition, and reports whether it is the first.
func (t *translator) use(kind, name string) bool {
	id := key{kind, name}.id()
	first := !t.used[id]
	t.used[id] = true
	return first
}

// undefined reports a reference to a name that a top-level section lacks.
func (t *translator) undefined(at key, kind, name string, defined []string) {
	if !t.dropped[key{kind, name}.id()] && !t.dropped[kind] {
		t.refuse(at, "%s is not defined; %s", name, suggest(name, defined, "add it to the top-level "+kind))
	}
}

func (t *translator) listForeign() {
	for _, name := range sorted(t.Volumes) {
		if v := t.Volumes[name]; v.External {
			t.out.Foreign = append(t.out.Foreign, External{Kind: "volume", Name: slug(t.scoped(v.Name), maxName)})
		}
	}
	for _, name := range sorted(t.Secrets) {
		if secret := t.Secrets[name]; secret.External {
			t.out.Foreign = append(t.out.Foreign, External{Kind: "secret", Name: t.secretNames[secret.Name]})
		}
	}
}

// needs records a volume or secret that must exist already.
func (t *translator) needs(kind, name string, at key) {
	if !slices.ContainsFunc(t.out.Externals, func(e External) bool { return e.Kind == kind && e.Name == name }) {
		t.out.Externals = append(t.out.Externals, External{Place: t.locate(at).String(), Kind: kind, Name: name})
	}
}
