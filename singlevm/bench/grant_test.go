package bench

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/require"
)

// BenchmarkGrant compares the start of a container that mounts a granted directory of a million
// files with the start of one that mounts nothing. Each round has ten pairs, in alternating order.
func BenchmarkGrant(b *testing.B) {
	ctx := b.Context()
	m, operator := newCluster(b)
	tenant := m.tenant(ctx, operator, recipe.Name)
	directory := b.TempDir()
	require.NoError(b, unix.Mount("tmpfs", directory, "tmpfs", 0, "nr_inodes=2m"))
	b.Cleanup(func() { require.NoError(b, unix.Unmount(directory, unix.MNT_DETACH)) })
	for n := range 1_000_000 {
		require.NoError(b, os.WriteFile(filepath.Join(directory, strconv.Itoa(n)), nil, 0o644))
	}
	nodes, err := operator.Nodes(ctx, "")
	require.NoError(b, err)
	_, err = tenant.CreateGrant(ctx, api.CreateGrant{Name: "media", Nodes: []string{nodes[0].ID}, HostResource: cluster.HostResource{Directory: directory, Writable: true}})
	require.NoError(b, err)
	granted := recipe
	granted.Name, granted.HostMounts = "granted", []cluster.HostMount{{Grant: "media", Target: "/media"}}
	_, err = operator.CreateWorkload(ctx, granted)
	require.NoError(b, err)

	order := []string{recipe.Name, granted.Name}
	var took medians
	for b.Loop() {
		for range 10 {
			for _, workload := range order {
				took.add(workload+"-s", starter{b, tenant, workload}.start(ctx, 1)["active-s"])
			}
			slices.Reverse(order)
		}
	}
	took.add("x-of-plain", took.of(granted.Name+"-s")/took.of(recipe.Name+"-s"))
	took.report(b)
}
