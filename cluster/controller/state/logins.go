package state

import (
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Logins are named after their registry, and hold their credentials encrypted.
var Logins = own(Noun[cluster.RegistryLogin]{
	Table:   "logins",
	Word:    "login",
	Meta:    func(l cluster.RegistryLogin) Meta { return Meta{ID: l.ID, Tenant: l.Tenant, Name: l.Registry} },
	Bound:   Bound{Rows: 100, Bytes: 1 << 20},
	Cascade: DeleteWithTenant,
})

// LoginOf returns the login with which an instance's image is pulled, if its tenant has one.
func LoginOf(r store.Reader, i cluster.Instance) (cluster.RegistryLogin, bool) {
	if Logins.Any.Stored(r, i.Tenant).Rows == 0 { // first, because parsing a reference is slow
		return cluster.RegistryLogin{}, false
	}
	if registry := i.Registry(); registry != "" {
		if found := slices.Collect(Logins.By(r, ByName, i.Tenant+"/"+registry)); len(found) > 0 {
			return found[0], true
		}
	}
	return cluster.RegistryLogin{}, false
}

// Needs lists the features that a node must have to start an instance. An older node would pull
// without the tenant's login. An instance that is bound to its node has its image already.
func Needs(r store.Reader, i cluster.Instance) []cluster.Feature {
	needs := i.Needs()
	if _, found := LoginOf(r, i); found && !i.Bound {
		needs = append(needs, cluster.FeatureLogins)
	}
	if SharesVolumes(r, i.ID) { // also those that were attached beside its workload's
		needs = append(needs, cluster.FeatureSharedVolumes)
	}
	if HasCephFiles(r, i.ID) {
		needs = append(needs, cluster.FeatureCephFiles)
	}
	if restore, waits := RestoreOf(r, i); waits && i.Node == "" {
		needs = append(needs, RestoreFeature(restore.Source))
	}
	// A CNCI that has a node restarts there in any case: instances without groups need it, too.
	if i.IsCNCI() && i.Node == "" && hasGroupMembers(r, i.Tenant, i.Subnet) {
		needs = append(needs, cluster.FeatureSecurityGroups)
	}
	return needs
}
