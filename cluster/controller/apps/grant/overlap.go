package grant

import (
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// checkOverlaps refuses an unshared grant that overlaps another tenant's on one of the nodes. The
// error names that tenant, so it is for operators only.
func checkOverlaps(r store.Reader, g cluster.Grant, nodes []cluster.GrantNode) error {
	if g.Shared {
		return nil
	}
	for other := range state.Grants.All(r) {
		for _, n := range nodes {
			theirs, has := other.On(n.Node)
			if has && other.Tenant != g.Tenant && (overlap(g.HostResource, other.HostResource) || state.PathsOverlap(n.Identity, theirs.Identity)) {
				owner, _ := state.Tenants.Get(r, other.Tenant)
				return state.Conflictf("on node %s, %q overlaps %q, which is grant %s of tenant %s; use --shared to let both tenants use it",
					nodeNames(r, []cluster.GrantNode{n}), g.Source(), other.Source(), other.Name, owner.Name)
			}
		}
	}
	return nil
}

func overlap(a, b cluster.HostResource) bool {
	if !a.IsCDI() || !b.IsCDI() {
		return state.PathsOverlap(a.Source(), b.Source())
	}
	kind, name, _ := strings.Cut(a.Device, "=")
	otherKind, otherName, _ := strings.Cut(b.Device, "=")
	// A partition of GPU 0 has a name such as 0:1.
	contains := func(whole, part string) bool { return whole == "all" || strings.HasPrefix(part+":", whole+":") }
	return kind == otherKind && (contains(name, otherName) || contains(otherName, name))
}

// checkRepositories refuses a directory that overlaps a repository, which all nodes have at the
// same path.
func checkRepositories(r store.Reader, g cluster.Grant) error {
	for repository := range state.Repositories.All(r) {
		if state.PathsOverlap(g.Directory, repository.Address) {
			return state.Conflictf("%q overlaps %q, which has the backups of repository %s; grant a directory beside it",
				g.Directory, repository.Address, repository.Name)
		}
	}
	return nil
}

// RepositoryPaths returns the directories that are repositories, for [Check].
func RepositoryPaths(r store.Reader) (paths []string) {
	for repository := range state.Repositories.All(r) {
		if strings.HasPrefix(repository.Address, "/") {
			paths = append(paths, repository.Address)
		}
	}
	return paths
}
