package deletion

import (
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/node/storage/usage"
)

// Outlook predicts whether the data of a volume or instance will be kept after its deletion.
type Outlook int

// Outlooks.
const (
	Nothing Outlook = iota // it has no data, or that is purged
	Kept
	TooOld // its node cannot keep it
	NoRoom // its node is so short of disk space that it will erase the data at once
)

// Given refines an outlook with the last measurement of the node's disk.
func (o Outlook) Given(disk cluster.Amount) Outlook {
	if o == Kept && disk.AvailableMiB >= 0 && disk.AvailableMiB<<20 < usage.TrashReserve(disk.TotalMiB<<20) {
		return NoRoom
	}
	return o
}

// OfInstance predicts what becomes of an instance's own data.
func OfInstance(r store.Reader, site state.Site, i cluster.Instance) Outlook {
	hasData := i.ImageVolumes.Exist() || i.Kind == cluster.KindVM && i.Bound && !i.Spec.BootsFromVolume()
	return outlook(r, i.Node, hasData && state.KeepsOwnData(i, site.KeepDeleted))
}

// OfVolume predicts what becomes of a volume's data.
func OfVolume(r store.Reader, site state.Site, v cluster.Volume) Outlook {
	restore := state.Restores.Peek(r, v.Restoring)
	blank := restore != nil && !restore.Intact && restore.After == "" // it has yet to get its data
	wanted := v.Made && !blank && state.KeepsVolume(v, site.KeepDeleted)
	if wanted && v.Shared() {
		return Kept
	}
	return outlook(r, v.Node, wanted)
}

func outlook(r store.Reader, node string, wanted bool) Outlook {
	if !wanted {
		return Nothing
	}
	switch n, err := state.Nodes.Get(r, node); {
	case err != nil:
		return Nothing
	case !slices.Contains(n.Features, cluster.FeatureUndelete):
		return TooOld
	}
	return Kept
}
