package layer

import (
	"slices"
)

// An Install describes a run of a project's install commands (ADR 139). Its layer is a warm
// start: the commands run again, unless they provably have nothing to do.
type Install struct {
	Repository
	// Scope is a digest of the commands, and of whatever else two VMs of the repository must have
	// in common to share a layer.
	Scope  string `json:"scope"`
	Branch string `json:"branch"`
	Locks  string `json:"locks"` // a digest of the lock files and manifests
	// Dir is the project's directory in the guest. Top is that of its copied checkout, if it has
	// one.
	Dir string `json:"dir"`
	Top string `json:"top,omitempty"`

	// DefaultBranch is the branch whose layers serve all others, or "".
	DefaultBranch string `json:"-"`
	// GuestOnly are the directories below Dir that have the dependencies.
	GuestOnly []string `json:"-"`
	// Private is for [Layer.Private].
	Private string `json:"-"`
}

// A Repository identifies a project's repository by two digests.
type Repository struct {
	// ID belongs to one place on one host. A repository elsewhere cannot claim it.
	ID string `json:"repository"`
	// Origin is the same in all clones. An import gives a layer the ID of one that has this origin.
	Origin string `json:"origin"`
}

// Key returns the key of the install's layer on top of a set-up. Earlier releases look only for the
// keys of set-ups, so they never start from such a layer.
func (i Install) Key(setUp string) string {
	key, _ := Digest(setUp, i.ID, i.Scope, i.Branch) // strings can always be encoded
	return key
}

// Choose returns the best layer for an install on top of a set-up, or nil. An install runs its
// branch's code, so only the layers of that branch and of the default branch are candidates. Those
// with the same lock files are preferred, then those whose RAM snapshot fits, and then the newest.
func (i Install) Choose(layers []Layer, setUp *Layer, shape string, diskGiB int) (best *Layer) {
	keys := []string{i.Key(setUp.Key)}
	if i.DefaultBranch != "" {
		keys = append(keys, Install{Repository: i.Repository, Scope: i.Scope, Branch: i.DefaultBranch}.Key(setUp.Key))
	}
	for at := range layers {
		l := &layers[at]
		if !l.Ready || l.Install == nil || !slices.Contains(keys, l.Key) || !l.SetUp.Equal(setUp.SetUp) || l.DiskGiB > diskGiB {
			continue
		}
		switch same := l.Install.Locks == i.Locks; {
		case best == nil:
			best = l
		case same != (best.Install.Locks == i.Locks):
			if same {
				best = l
			}
		case l.Fits(shape, diskGiB) != best.Fits(shape, diskGiB):
			if l.Fits(shape, diskGiB) {
				best = l
			}
		case l.Created.After(best.Created):
			best = l
		}
	}
	return best
}
