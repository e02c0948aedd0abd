package state

import (
	"fmt"
	"maps"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// MaxOwnLineages bounds the lineages that an instance stores.
const MaxOwnLineages = 4 * cluster.MaxMountsPerInstance

// RenewLineages gives new lineages to an instance that will start without its own data.
func RenewLineages(i *cluster.Instance) {
	i.Lineages = cluster.OwnLineages{Base: fmt.Sprintf("%s.%d", i.ID, i.Generation)}
}

// SetOwnLineage sets the lineage of an instance's root disk or VOLUME directory. It returns false
// if the instance stores too many.
func SetOwnLineage(i *cluster.Instance, p cluster.Part, lineage string) bool {
	parts := map[string]string{}
	maps.Copy(parts, i.Lineages.Parts)
	if parts[p.Target] = lineage; len(parts) > MaxOwnLineages {
		return false
	}
	i.Lineages.Parts = parts
	return true
}

// CoveredDirectory returns the directory whose files a new volume gets when an instance starts.
func CoveredDirectory(v cluster.Volume, instance string) (cluster.Part, bool) {
	for _, place := range v.PlacesIn(instance) {
		if (Mount{v, place}).mayTakeCopy() && place.Subpath == "" {
			return cluster.Part{Role: cluster.PartImageVolume, Target: place.Target}, true
		}
	}
	return cluster.Part{}, false
}

// FillVolume records that an instance has used a new volume, which the caller stores. If the volume
// got the files of a VOLUME directory, it takes over their lineage.
func FillVolume(tx store.Tx, v *cluster.Volume, user cluster.Instance) error {
	directory, covers := CoveredDirectory(*v, user.ID)
	if v.Made = true; !covers || !user.Bound || !user.ImageVolumes.Exist() {
		return nil
	}
	i, err := Instances.Get(tx, user.ID)
	if err != nil || !SetOwnLineage(&i, directory, uuid.NewString()) {
		return nil
	}
	v.Lineage = user.OwnLineage(directory)
	return Instances.Put(tx, i)
}

// DataAtStake names the data outside volumes that deleting an instance would give up: the data on
// its node, or the data that it waits for. It is empty if there is none.
func DataAtStake(i cluster.Instance) string {
	data := DataOutsideVolumes(i)
	switch {
	case data != "", i.Retired, i.Desired == cluster.WantDeleted:
		return data
	case IsHeld(i), i.Restoring != "":
		return "unrestored data"
	}
	return ""
}

// IsHeld reports whether an instance is stopped because it has lost its own data with a node.
func IsHeld(i cluster.Instance) bool {
	return i.State == cluster.Stopped && i.Node == "" && i.Cause == cluster.CauseLocalData
}
