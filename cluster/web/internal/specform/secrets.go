package specform

import (
	"cmp"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

const (
	pathPrefix     = "secret-path:"
	variablePrefix = "secret-variable:" // names a variable that gets the path
	pathSeparator  = ", "
)

func showSecrets(fields url.Values, o cluster.Options) {
	fields[secretsField] = o.Secrets
	for _, name := range o.Secrets {
		fields.Set(pathPrefix+name, strings.Join(targetsOf(o.SecretTargets, name), pathSeparator))
	}
}

func targetsOf(targets map[string]string, secret string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(targets)), func(path string) bool { return targets[path] != secret })
}

func (r *reader) secrets(w *api.CreateWorkload) {
	names, targets := r.ticked(secretsField, w.Secrets, cluster.MaxWorkloadSecrets), map[string]string{}
	maps.Copy(targets, w.SecretTargets)
	maps.DeleteFunc(targets, func(_, name string) bool { return !slices.Contains(names, name) || r.edited(pathPrefix+name) })
	for _, name := range names {
		r.secretPaths(name, targets)
		if variable := strings.TrimSpace(r.typed.Get(variablePrefix + name)); variable != "" {
			environment := map[string]string{}
			maps.Copy(environment, w.Environment)
			environment[variable] = cmp.Or(append(targetsOf(targets, name), cluster.SecretsDirectory+"/"+name)...)
			w.Environment = environment
		}
	}
	if !slices.Equal(names, w.Secrets) || !maps.Equal(targets, w.SecretTargets) {
		w.Secrets, w.SecretTargets = names, targets
	}
}

// secretPaths adds the paths of a secret, if they were edited.
func (r *reader) secretPaths(name string, targets map[string]string) {
	if !r.edited(pathPrefix + name) {
		return
	}
	for path := range strings.SplitSeq(r.typed.Get(pathPrefix+name), pathSeparator) {
		if path = strings.TrimSpace(path); path != "" {
			other := targets[path]
			r.problems.AddIf(other != "" && other != name, "secrets", "%s and %s both have the path %.70q; change one", other, name, path)
			targets[path] = name
		}
	}
}
