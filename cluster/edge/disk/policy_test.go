package disk

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
)

const gib = 1 << 30

func TestLimits(t *testing.T) {
	for _, test := range []struct {
		limits            Limits
		size, total, each int64
	}{
		{Limits{}, 20 * gib, 5 * gib, 5 * gib / 2},
		{Limits{}, 400 * gib, 100 * gib, 10 * gib},
		{Limits{TotalMiB: 1024, ContainerMiB: 4096}, 400 * gib, gib, gib},
		{Limits{TotalMiB: cluster.Unlimited, ContainerMiB: 1 << 60}, 400 * gib, 400 * gib, 400 * gib},
	} {
		if total, each := test.limits.on(test.size); total != test.total || each != test.each {
			t.Errorf("%+v on %d GiB: %d and %d MiB", test.limits, test.size/gib, total/mib, each/mib)
		}
	}
}

func TestPolicy(t *testing.T) {
	p := policy{limits: Limits{TotalMiB: 1000, ContainerMiB: 600}}
	for _, step := range []struct {
		name                     string
		a, b, images, freeGiB    int64 // a uses all images
		full, stopped, becauseOf string
	}{
		{name: "within the limits", a: 400, b: 300, images: 100, freeGiB: 50},
		{name: "b fills the offer", a: 410, b: 500, images: 100, freeGiB: 50, full: "1000 MiB", stopped: "b", becauseOf: "1000 MiB"},
		{name: "a has its share of the rest", a: 450, b: 500, images: 100, freeGiB: 50, full: "1000 MiB", stopped: "b"},
		{name: "but no more", a: 451, b: 500, images: 100, freeGiB: 50, full: "1000 MiB", stopped: "a b"},
		{name: "both resume when there is room", a: 451, b: 100, images: 100, freeGiB: 50},
		{name: "the lender fills the disk", a: 451, b: 100, freeGiB: 1, full: "nearly full"},
		{name: "b writes on", a: 451, b: 200, freeGiB: 1, full: "nearly full", stopped: "b", becauseOf: "nearly full"},
		{name: "its image counts for a", a: 501, images: 100, freeGiB: 50, stopped: "a", becauseOf: "600 MiB"},
		{name: "a stays stopped without its deleted files", freeGiB: 50, stopped: "a"},
	} {
		v := p.judge(consumption{
			space:  space{size: 100 * gib, available: step.freeGiB * gib},
			images: step.images * mib,
			guests: []guestUsage{{"a", step.a * mib, step.images * mib, false}, {"b", step.b * mib, 0, false}},
		})
		stopped := strings.Join(slices.Sorted(maps.Keys(v.stopped)), " ")
		if stopped != step.stopped || !strings.Contains(v.stopped[stopped], step.becauseOf) || (v.full == "") != (step.full == "") || !strings.Contains(v.full, step.full) {
			t.Errorf("%s: full %q, stopped %v", step.name, v.full, v.stopped)
		}
	}
}

func TestUnmeasurableGuestStopsNoOther(t *testing.T) {
	var p policy
	v := p.judge(consumption{space: space{size: 100 * gib, available: 50 * gib}, guests: []guestUsage{{"a", mib, 0, true}, {"b", mib, 0, false}}})
	if v.full != "" || len(v.stopped) != 1 || v.stopped["a"] == "" {
		t.Errorf("%+v", v)
	}
}

func TestStoppedGuestDoesNotStart(t *testing.T) {
	g := &Guard{latest: verdict{stopped: map[string]string{"a": "too large"}}}
	if err := g.Start(t.Context(), "a"); cluster.CauseOf(err) != edgeapi.CauseDisk {
		t.Errorf("got %v", err)
	}
}

func TestSmallerOfferStopsNoIdleGuest(t *testing.T) {
	p := policy{limits: Limits{TotalMiB: 100, ContainerMiB: 100}}
	v := p.judge(consumption{space: space{size: 100 * gib, available: 50 * gib}, guests: []guestUsage{{"a", 90 * mib, 0, false}, {"b", 90 * mib, 0, false}}})
	if v.full == "" || len(v.stopped) > 0 || v.headroom != 5*mib {
		t.Errorf("%+v", v)
	}
}

func TestStoppedGuestIsToldTheRemedy(t *testing.T) {
	for limits, want := range map[Limits]string{
		{TotalMiB: 1000, ContainerMiB: 150}: "`ciao edge create --container-disk SIZE`",
		{TotalMiB: 150, ContainerMiB: 1000}: "`ciao edge create --disk SIZE --container-disk SIZE`",
	} {
		p := policy{limits: limits}
		v := p.judge(consumption{space: space{size: 100 * gib, available: 50 * gib}, images: 20 * mib, guests: []guestUsage{{"a", 160 * mib, 0, false}}})
		if !strings.Contains(v.stopped["a"], want) {
			t.Errorf("%+v: %q", limits, v.stopped["a"])
		}
		if got := v.report(); got != (edgeapi.Disk{OfferMiB: int64(limits.TotalMiB), ContainerMiB: 150, UsedMiB: 180, Full: limits.TotalMiB == 150}) {
			t.Errorf("%+v: reported %+v", limits, got)
		}
	}
}
