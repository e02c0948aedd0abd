package simulation

import (
	"errors"
	"math"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/prometheus/procfs"

	"github.com/ciaocloud/ciao/cluster"
)

func TestEdgeThatExceedsMemoryIsRefused(t *testing.T) {
	if err := checkMemory(EdgeConfig{Members: 1 << 20}, 4<<30); err != nil {
		t.Errorf("with 4 GiB: %v", err)
	}
	err := checkMemory(EdgeConfig{Members: 1 << 20}, 1<<30)
	if !errors.Is(err, cluster.ErrInvalid) {
		t.Fatalf("with 1 GiB: %v", err)
	}
	_, advice, _ := strings.Cut(err.Error(), "simulate at most ")
	if most, _ := strconv.Atoi(advice); most < 1<<18 || checkMemory(EdgeConfig{Members: most}, 1<<30) != nil {
		t.Errorf("the advice does not work: %v", err)
	}
}

func TestCgroupLimit(t *testing.T) {
	root := fstest.MapFS{
		"a/memory.max":                 {Data: []byte("1000\n")},
		"a/b/memory.max":               {Data: []byte("max\n")},
		"memory/memory.limit_in_bytes": {Data: []byte("2000\n")},
	}
	for name, test := range map[string]struct {
		group procfs.Cgroup
		want  int64
	}{
		"v2, limited by a parent": {procfs.Cgroup{Path: "/a/b"}, 1000},
		"v2, unlimited":           {procfs.Cgroup{Path: "/c"}, math.MaxInt64},
		"v1, in a container":      {procfs.Cgroup{Path: "/docker/x", Controllers: []string{"memory"}}, 2000},
	} {
		if got := cgroupLimit(root, []procfs.Cgroup{test.group}); got != test.want {
			t.Errorf("%s: got %d, want %d", name, got, test.want)
		}
	}
}
