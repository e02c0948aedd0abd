package disk

import (
	"cmp"
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/node/storage/usage"
)

// Limits are a member's offer of disk space, in MiB. Zero means the default.
type Limits struct {
	// TotalMiB bounds all guests and their images. The default is a quarter of the disk.
	TotalMiB cluster.Limit
	// ContainerMiB bounds one guest and its image. The default is half of the total, up to 10 GiB.
	ContainerMiB cluster.Limit
}

const (
	mib                 = 1 << 20
	maxDefaultContainer = 10 << 30
	// Guests must leave a tenth of the disk free, or maxReserve if that is less.
	maxReserve = 2 << 30
)

// on returns the limits in bytes for a disk of the given size.
func (l Limits) on(size int64) (total, each int64) {
	bytes := func(limit cluster.Limit) int64 {
		if limit == cluster.Unlimited {
			return size
		}
		return min(int64(limit), size/mib) * mib
	}
	total = cmp.Or(bytes(l.TotalMiB), size/4)
	return total, min(total, cmp.Or(bytes(l.ContainerMiB), min(total/2, maxDefaultContainer)))
}

// consumption is what counts against the limits, in bytes.
type consumption struct {
	space  space
	images int64 // all that were pulled for guests
	guests []guestUsage
}

type guestUsage struct {
	instance     string
	files, image int64
	tooDeep      bool
}

// verdict is the result of a survey.
type verdict struct {
	full    string            // why new guests are refused; empty if they are not
	stopped map[string]string // why guests must not run, by instance
	// headroom is how much can be written before the verdict may change.
	headroom int64
	room     int64 // for new images
	each     int64 // the limit of one guest
	total    int64 // the limit of all guests together
	files    int64 // size of all guests' files
	images   int64 // size of the images pulled for guests
	guests   int

	space       space
	directories []string // of the engine
}

func (v verdict) report() edgeapi.Disk {
	return edgeapi.Disk{OfferMiB: v.total / mib, ContainerMiB: v.each / mib, UsedMiB: (v.files + v.images) / mib, Full: v.full != ""}
}

// policy decides which guests may run.
//
// The member is full when only a tenth of its offer, or only the disk's reserve, is left. Each
// guest may then grow by an equal share of the remainder, so a guest that fills the offer does not
// cause the others to be stopped at their next write.
type policy struct {
	limits   Limits
	baseline map[string]int64  // the guests' files when the member was last not full
	exceeded map[string]string // guests over their own limit; cleared when the launcher restarts
}

func (p *policy) judge(use consumption) verdict {
	total, each := p.limits.on(use.space.size)
	v := verdict{stopped: map[string]string{}, each: each, total: total, images: use.images, guests: len(use.guests), space: use.space}
	for _, g := range use.guests {
		v.files += g.files
	}
	spare, reserve := total/10, min(use.space.size/10, maxReserve)
	offered, free := total-spare-use.images-v.files, use.space.available-reserve
	switch v.room = max(0, min(offered, free)); {
	case free <= 0:
		v.full, spare = "the host's disk is nearly full", min(spare, reserve/2)
	case offered <= 0:
		v.full = fmt.Sprintf("the host's guests have used up the %d MiB of disk that it offers", total/mib)
	}
	share := spare / int64(max(1, len(use.guests)))
	v.headroom = min(each, cmp.Or(v.room, share))
	baseline, exceeded := map[string]int64{}, map[string]string{}
	for _, g := range use.guests {
		if baseline[g.instance] = p.baseline[g.instance]; v.full == "" || p.baseline == nil {
			baseline[g.instance] = g.files
		}
		own, grown := each-g.files-g.image, g.files-baseline[g.instance]
		switch {
		case g.tooDeep:
			v.stopped[g.instance] = fmt.Sprintf("its directories are nested more than %d deep, so its host cannot measure them", usage.MaxDepth)
		case own < 0 || p.exceeded[g.instance] != "":
			exceeded[g.instance] = cmp.Or(p.exceeded[g.instance], overLimit(total, each))
			v.stopped[g.instance] = exceeded[g.instance]
		case grown > share:
			v.stopped[g.instance] = "it kept writing, and " + v.full + "; it resumes with its data when there is room"
		case v.full != "":
			v.headroom = min(v.headroom, own, share-grown)
		default:
			v.headroom = min(v.headroom, own)
		}
	}
	p.baseline, p.exceeded = baseline, exceeded
	v.headroom = max(v.headroom, mib)
	return v
}

func overLimit(total, each int64) string {
	flags := "--container-disk SIZE"
	if each == total {
		flags = "--disk SIZE " + flags
	}
	return fmt.Sprintf("it used more than the %d MiB of disk that its host allows a container; "+
		"it resumes with its data if the host raises that with `ciao edge create %s`", each/mib, flags)
}
