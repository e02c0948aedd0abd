package e2e

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/node/storage/ceph/cephtest"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm"
)

// TestCephLiveMove moves a VM whose disks are all in Ceph there and back. Its first client is then
// blocklisted, and its present one still writes.
func TestCephLiveMove(t *testing.T) {
	require.Slow(t)
	if require.RanOnOwnMachine(t) {
		return
	}
	c := ownCeph(t)
	s := newMover(newMachine(t), 2, "--ceph")
	s.createVolume("data", 8)
	g := s.newGuest(api.CreateWorkload{Volumes: []api.VolumeSpec{{Image: singlevm.TinyImage}, {Volume: "data"}}})
	boot, image := g.bootID(), cephtest.Pool+"/"+s.volume("data").ID
	var status struct{ Watchers []struct{ Address string } }
	require.NoError(t, json.Unmarshal([]byte(c.RBD(t, "status", "--format", "json", image)), &status))
	if len(status.Watchers) != 1 {
		t.Fatalf("the volume has the clients %v, want one", status.Watchers)
	}

	g.movesLiveTwice("/dev/vdb")
	if blocked, old := c.Ceph(t, "osd", "blocklist", "ls"), status.Watchers[0].Address; !strings.Contains(blocked, old) {
		t.Errorf("the old client %s is not on the blocklist: %q", old, blocked)
	}
	g.write("/dev/vdb", "last")
	if disk := c.RBD(t, "export", "--no-progress", image, "-"); !strings.HasPrefix(disk, "last\n") {
		t.Errorf("Ceph has %.8q, want the guest's last write", disk)
	}
	if g.bootID() != boot {
		t.Error("the guest has restarted")
	}
	s.cleanup()
}
