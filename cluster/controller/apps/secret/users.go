package secret

import (
	"fmt"
	"iter"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/ingress/passwords"
)

// Users yields the kind and name of each service, job and instance that keeps a secret from being
// deleted. A service or job stands for its instances.
func (v *Vault) Users(s cluster.Secret) iter.Seq2[string, string] { return users(v.store.Latest(), s) }

func users(r store.Reader, s cluster.Secret) iter.Seq2[string, string] {
	uses := func(spec cluster.WorkloadSpec) bool { return slices.Contains(spec.Secrets, s.Name) }
	return func(yield func(kind, name string) bool) {
		owners := map[string]bool{}
		for kind, owner := range state.RecipeUsers(r, s.Tenant, uses) {
			owners[owner.ID] = true
			if !yield(kind, owner.Name) {
				return
			}
		}
		names := func(route cluster.Route) bool {
			return route.Password == s.Name || route.Certificate == s.Name && s.Name != cluster.NoCertificate
		}
		for service := range state.Services.By(r, state.ByHost, state.AnyHost) {
			routed := service.Tenant == s.Tenant && !service.Deleting && slices.ContainsFunc(service.RoutesInForce(), names)
			if routed && !owners[service.ID] && !yield("service", service.Name) {
				return
			}
		}
		needs := func(i cluster.Instance) bool { return uses(i.Spec) && !owners[i.Service] && !owners[i.Job] }
		for i := range state.Instances.By(r, state.ByTenant, s.Tenant) {
			finished := i.Job != "" && state.Ended(i.State)
			if needs(i) && i.Desired != cluster.WantDeleted && !finished && !yield("instance", i.Name) {
				return
			}
		}
		for batch := range state.Batches.By(r, state.ByTenant, s.Tenant) {
			for n := batch.Unfolded; n < batch.Count && needs(batch.Template); n++ {
				if !yield("instance", batch.InstanceName(n)) {
					return
				}
			}
		}
	}
}

// checkPasswords refuses a value that would close a route whose password the secret is.
func checkPasswords(r store.Reader, s cluster.Secret, value []byte) error {
	for service := range state.Services.By(r, state.ByTenant, s.Tenant) {
		for _, route := range service.Spec.Routes {
			if route.Password != s.Name || service.Deleting {
				continue
			}
			if _, err := passwords.Parse(string(value)); err != nil {
				return fmt.Errorf("%w: secret %s is the password of %s, and the new value %w; use lines from `htpasswd -nB USER`", cluster.ErrInvalid, s.Name, route.Name(), err)
			}
			return nil
		}
	}
	return nil
}
