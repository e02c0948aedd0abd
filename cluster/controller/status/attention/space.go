package attention

import (
	"fmt"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// Stored is a volume or an instance, with the disk space of its data.
type Stored struct {
	Kind, Name string
	MiB        int64
}

// Filling is the concern about data on a disk that is filling up. The largest data comes first.
// Tenants read it, so it does not say how much is free.
func Filling(data []Stored) *cluster.Concern {
	var largest []string
	for _, d := range data[:min(len(data), 3)] {
		largest = append(largest, fmt.Sprintf("%s %s (%d MiB)", d.Kind, d.Name, d.MiB))
	}
	next := step("Ask an operator to add space or move data; if your data is large, delete files or snapshots that you do not need", "show", data[0].Kind, data[0].Name)
	return concern(cluster.Warning, cluster.CauseFull, "its node's disk is filling up; the tenant's largest data there: "+strings.Join(largest, ", "), "", time.Time{}, next)
}

// DiskContents returns what fills a node's disk, for operators. A ready node has no other reason.
func DiskContents(n cluster.Node) string {
	if n.State != cluster.NodeReady {
		return ""
	}
	return n.Reason
}

// Staging decides about data that a backup must first copy on its node. It warns from four fifths
// of the room. canReadLive says that its instances could do without the copy.
func Staging(d Stored, roomMiB int64, canReadLive bool) *cluster.Concern {
	if d.MiB*5 <= roomMiB*4 {
		return nil
	}
	amount := "barely enough"
	if d.MiB > roomMiB {
		amount = "too little"
	}
	advice := "Delete files or snapshots, or ask an operator to add space or move the data"
	if canReadLive {
		advice += "; or write a dump in snapshot.before and set snapshot.pause: false, which needs no copy"
	}
	summary := fmt.Sprintf("a backup needs %d MiB for a staging copy, and its node has %s room", d.MiB, amount)
	return concern(cluster.Warning, cluster.CauseNoStaging, summary, "", time.Time{}, step(advice, "show", d.Kind, d.Name))
}

// NearlyFull reports whether a volume with a hard limit needs attention.
func NearlyFull(usedMiB, sizeMiB int64) bool { return usedMiB > 0 && usedMiB*10 >= sizeMiB*9 }

// fullVolume is the concern about a volume that is nearly full. The last percent counts as full,
// because a program whose write fails often removes the partial file.
func fullVolume(ref string, usedMiB, sizeMiB int64) *cluster.Concern {
	severity, summary := cluster.Warning, fmt.Sprintf("it is %d%% full", usedMiB*100/max(sizeMiB, 1))
	if usedMiB*100 >= sizeMiB*99 {
		severity, summary = cluster.Error, "it is full"
	}
	summary += fmt.Sprintf(" (%d of %d MiB), and writes beyond its size fail", usedMiB, sizeMiB)
	next := step("Grow it, or delete files", "update", "volume", ref)
	next.Command += fmt.Sprintf(" --size %dMiB", min(sizeMiB+(sizeMiB+1)/2, cluster.MaxVolumeMiB))
	return concern(severity, cluster.CauseFull, summary, "", time.Time{}, next)
}
