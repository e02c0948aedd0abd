package layer

import (
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// aLayer is one that was made, and used last, n seconds after others.
func aLayer(name, key string, n int64, memory string) Layer {
	l := Layer{Name: name, Key: key, Ready: true, DiskGiB: 10, Created: time.Unix(n, 0), Used: time.Unix(n, 0)}
	if memory != "" {
		l.Memory = &Memory{Shape: memory}
	}
	return l
}

func TestChooseLayer(t *testing.T) {
	halfMade := aLayer("half", "a", 9, "small")
	halfMade.Ready = false
	layers := []Layer{aLayer("old", "a", 1, ""), aLayer("memory", "a", 2, "small"), aLayer("new", "a", 3, "large"), aLayer("other", "b", 4, "small"), halfMade}
	for _, tt := range []struct {
		key, shape string
		disk       int
		want       string
	}{
		{"a", "small", 10, "memory"},
		{"a", "small", 20, "new"}, // its guest would not notice that the disk is larger
		{"a", "tiny", 10, "new"},
		{"a", "", 10, "new"},
		{"a", "small", 5, ""},
		{"c", "small", 10, ""},
	} {
		got := ""
		if l := Choose(layers, tt.key, tt.shape, tt.disk); l != nil {
			got = l.Name
		}
		if got != tt.want {
			t.Errorf("for %s, %s, %d GiB: %q, want %q", tt.key, tt.shape, tt.disk, got, tt.want)
		}
	}
}

// TestFreshSetUpWins: an older set-up is not chosen, however well its RAM snapshot fits.
func TestFreshSetUpWins(t *testing.T) {
	old, fresh := aLayer("old", "a", 9, "small"), aLayer("fresh", "a", 2, "large")
	old.SetUp, fresh.SetUp = time.Unix(1, 0), time.Unix(2, 0)
	for _, layers := range [][]Layer{{old, fresh}, {fresh, old}} {
		if got := Choose(layers, "a", "small", 10); got.Name != "fresh" {
			t.Errorf("chose %s", got.Name)
		}
	}
}

func TestProjectsKeepTheirLayers(t *testing.T) {
	of := func(name string, n int64, path string) Layer {
		l := aLayer(name, "k", n, "small")
		l.Inputs = []Input{{Path: path, Guest: "/src", Fingerprint: name}}
		return l
	}
	got := superfluous([]Layer{of("a-before", 1, "/a"), of("b", 2, "/b"), of("a-edited", 3, "/a")}, nil, idleLimits)
	if !slices.Equal(got, []string{"a-before"}) {
		t.Errorf("to remove: %q", got)
	}
}

func TestSuperfluous(t *testing.T) {
	on := func(below string, l Layer) Layer { l.Below = below; return l }
	halfMade, making := aLayer("half", "h", 1, ""), aLayer("making", "m", 1, "")
	halfMade.Ready, making.Ready = false, false
	layers := []Layer{
		aLayer("root", "a", 1, "small"), on("root", aLayer("leaf", "a", 9, "large")), // the upper needs the lower
		aLayer("before", "b", 2, ""), aLayer("after", "b", 8, ""),
		aLayer("used", "b", 1, ""), halfMade, making,
		aLayer("long-ago", "c", 3, ""), aLayer("lately", "d", 7, ""),
	}
	got := superfluous(layers, map[string][]string{"used": {"vm"}, "making": {"vm2"}}, limits{setUps: 3})
	if diff := cmp.Diff([]string{"before", "half", "long-ago"}, got); diff != "" {
		t.Errorf("to remove (-want +got):\n%s", diff)
	}
}

func TestInstallsServeTheirBranch(t *testing.T) {
	setUp := &Layer{Key: "set-up"}
	of := func(repository, branch, locks string) Install {
		return Install{Repository: Repository{ID: repository}, Branch: branch, DefaultBranch: "main", Locks: locks}
	}
	var layers []Layer
	for n, i := range []Install{of("r", "main", "1"), of("r", "main", "2"), of("r", "topic", "3"), of("other", "main", "4")} {
		layers = append(layers, Layer{Name: i.Branch + i.Locks, Key: i.Key(setUp.Key), Ready: true, Install: &i, Created: time.Unix(int64(n), 0)})
	}
	for wanted, install := range map[string][]Install{
		"main1":  {of("r", "main", "1"), of("r", "topic", "1")},
		"main2":  {of("r", "main", "3"), of("r", "main", "4"), of("r", "fix", "3")},
		"topic3": {of("r", "topic", "3"), of("r", "topic", "5")},
	} {
		for _, i := range install {
			if got := i.Choose(layers, setUp, "", 0); got == nil || got.Name != wanted {
				t.Errorf("%+v gets %+v, want %s", i, got, wanted)
			}
		}
	}
}

func TestIdleLayersHaveABoundInBytes(t *testing.T) {
	layers := []Layer{aLayer("old", "a", 1, ""), aLayer("below", "b", 2, ""), aLayer("above", "c", 3, ""), aLayer("used", "d", 0, "")}
	layers[2].Below = "below"
	for i := range layers {
		layers[i].bytes = 10
	}
	for bytes, want := range map[int64][]string{30: nil, 29: {"old"}, 1: {"old"}} {
		if got := superfluous(layers, map[string][]string{"used": {"vm"}}, limits{setUps: 5, bytes: bytes}); !slices.Equal(got, want) {
			t.Errorf("with %d bytes, %q are removed, want %q", bytes, got, want)
		}
	}
}
