package usecase

import (
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state/quota"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// tight is a quota of which random requests meet every limit.
var tight = cluster.Quota{
	Instances: 9, VCPUs: 6, MemoryMiB: 800, DiskMiB: 2500, Volumes: 5, Images: cluster.Unlimited, ExternalIPs: cluster.Unlimited,
	InstanceVCPUs: 2, InstanceMemoryMiB: 256, InstanceDiskMiB: 1000,
}

// recipes are workloads by name. Instances of the last three are larger than one may be.
var recipes = map[string]func(*cluster.WorkloadSpec){
	"small": func(*cluster.WorkloadSpec) {},
	"busy":  func(s *cluster.WorkloadSpec) { s.Requirements.VCPUs = 1750 },
	"large": func(s *cluster.WorkloadSpec) { s.Requirements.MemoryMiB, s.Requirements.DiskMiB = 256, 1000 },
	"with-disk": func(s *cluster.WorkloadSpec) {
		s.Volumes = []cluster.VolumeSpec{{SizeMiB: 300, Target: "/data", Ephemeral: true}}
	},
	"leaving":   func(s *cluster.WorkloadSpec) { s.Volumes = []cluster.VolumeSpec{{SizeMiB: 200, Target: "/data"}} },
	"too-busy":  func(s *cluster.WorkloadSpec) { s.Requirements.VCPUs = 2001 },
	"too-large": func(s *cluster.WorkloadSpec) { s.Requirements.MemoryMiB = 257 },
	"too-wide":  func(s *cluster.WorkloadSpec) { s.Requirements.DiskMiB = 1001 },
}

// customer makes random requests, and counts which quotas refused some.
type customer struct {
	*world
	random  *rand.Rand
	starts  *rand.Rand // of the fake, under its lock
	refused map[string]int
}

// After random requests, with starts that fail, nodes that come and go and controllers that are
// killed, reservations and instances agree, no quota was ever passed, and everything can be
// deleted.
func TestRandomRequests(t *testing.T) {
	refused := map[string]int{}
	for seed := range uint64(30) {
		inWorld(t, func(w *world) {
			w.keepsQuotas(seed, refused)
		})
		if t.Failed() {
			t.Fatalf("with seed %d", seed)
		}
	}
	for _, name := range []string{
		"instances", "vcpus", "memory_mib", "disk_mib", "volumes", "instance_vcpus", "instance_memory_mib", "instance_disk_mib",
	} {
		if refused[name] == 0 {
			t.Errorf("quota %s refused nothing: that it holds was not tested", name)
		}
	}
}

func (w *world) keepsQuotas(seed uint64, refused map[string]int) {
	w.t.Helper()
	c := &customer{world: w, random: rand.New(rand.NewPCG(seed, 3)), starts: rand.New(rand.NewPCG(seed, 4)), refused: refused}
	c.begin()
	for range 60 {
		c.request()
		time.Sleep(time.Duration(c.random.IntN(15)) * time.Millisecond)
		c.check()
	}
	for _, node := range w.fake.order {
		if !w.fake.nodes[node].connected {
			w.fake.reconnect(node)
		}
	}
	w.until("all settled", func() bool {
		for _, i := range w.instances() {
			if !i.State.Settled() || i.State == cluster.Missing {
				return false
			}
		}
		return true
	})
	w.until("as many live as are active", func() bool { return w.fake.live() == w.count(cluster.Active) })
	c.check()
	c.leave()
}

// begin gives the tenant its quota, and the cluster its workloads, a second node and its bad luck.
func (c *customer) begin() {
	c.t.Helper()
	c.fake.addNode(2)
	c.fake.onStart = c.start
	for name, change := range recipes {
		spec := containerSpec()
		change(&spec)
		if _, err := c.c.CreateWorkload(c.ctx, Operator, WorkloadRequest{Name: name, Spec: spec}); err != nil {
			c.t.Fatal(err)
		}
	}
	limits, update := tight, map[string]cluster.Limit{}
	for name, limit := range limits.Limits() {
		update[name] = *limit
	}
	if set, _, err := c.c.UpdateQuota(c.ctx, c.tenant.ID, update); err != nil || set != tight {
		c.t.Fatalf("the quota is %+v, %v", set, err)
	}
}

// start fails one start in ten: half of them might work elsewhere.
func (c *customer) start(_ string, start payload.Start) (cluster.State, string, bool) {
	if start.Kind == cluster.KindCNCI {
		return "", "", false
	}
	switch c.starts.IntN(20) {
	case 0:
		return cluster.Failed, "no room after all", true
	case 1:
		return cluster.Failed, "out of order", false
	}
	return "", "", false
}

func (c *customer) request() {
	c.t.Helper()
	var err error
	switch c.random.IntN(12) {
	case 0, 1, 2, 3:
		_, err = c.c.CreateInstances(c.ctx, c.tenant.ID, InstanceRequest{Workload: c.recipe(), Count: 1 + c.random.IntN(4)})
	case 4:
		_, err = c.c.StopInstance(c.ctx, c.tenant.ID, c.anyInstance())
	case 5:
		_, err = c.c.StartInstance(c.ctx, c.tenant.ID, c.anyInstance())
	case 6, 7:
		_, err = c.c.DeleteInstance(c.ctx, c.tenant.ID, c.anyInstance(), false)
	case 8:
		_, err = c.c.CreateVolume(c.ctx, c.tenant.ID, VolumeRequest{SizeMiB: 1 + c.random.Int64N(1200)})
	case 9:
		_, err = c.c.DeleteVolume(c.ctx, c.tenant.ID, c.anyVolume(), false)
	case 10:
		node := c.fake.order[c.random.IntN(len(c.fake.order))]
		if c.fake.nodes[node].connected {
			c.fake.disconnect(node)
		} else {
			c.fake.reconnect(node)
		}
	case 11:
		c.restart()
	}
	var refusal *quota.Refusal
	if errors.As(err, &refusal) {
		for _, exceeded := range refusal.Exceeded {
			c.refused[exceeded.Name]++
		}
	} else if err != nil && !errors.Is(err, cluster.ErrConflict) && !errors.Is(err, cluster.ErrNotFound) {
		c.t.Fatal(err)
	}
}

func (c *customer) recipe() string {
	names := []string{"small", "small", "small", "busy", "busy", "large", "large", "with-disk", "leaving", "too-busy", "too-large", "too-wide"}
	return names[c.random.IntN(len(names))]
}

func (c *customer) anyInstance() string {
	list := c.instances()
	if len(list) == 0 {
		return "none"
	}
	return list[c.random.IntN(len(list))].ID
}

func (c *customer) anyVolume() string {
	c.t.Helper()
	list, _, err := c.c.Volumes(c.ctx, c.tenant.ID, Page{})
	if err != nil {
		c.t.Fatal(err)
	}
	if len(list) == 0 {
		return "none"
	}
	return list[c.random.IntN(len(list))].ID
}

// check compares what is in use with what is there, and with the quota.
func (c *customer) check() {
	c.t.Helper()
	c.world.check()
	usage := c.usage()
	for name, within := range map[string]bool{
		"instances": tight.Instances.Allows(usage.Instances), "vcpus": usage.CPU <= cluster.CPU(tight.VCPUs)*cluster.VCPU,
		"memory_mib": tight.MemoryMiB.Allows(usage.MemoryMiB), "disk_mib": tight.DiskMiB.Allows(usage.DiskMiB), "volumes": tight.Volumes.Allows(usage.Volumes),
	} {
		if !within {
			c.t.Errorf("quota %s is passed: %+v of %+v are in use", name, usage, tight)
		}
	}
	for _, i := range c.instances() {
		each := i.Spec.Requirements
		if each.VCPUs > 2*cluster.VCPU || !tight.InstanceMemoryMiB.Allows(each.MemoryMiB) || !tight.InstanceDiskMiB.Allows(each.DiskMiB) {
			c.t.Errorf("instance %s is larger than the quota allows one to be: %+v", i.Name, each)
		}
	}
}

func (c *customer) usage() cluster.Usage {
	c.t.Helper()
	_, usage, err := c.c.Quota(c.ctx, Operator, c.tenant.ID)
	if err != nil {
		c.t.Fatal(err)
	}
	return usage
}

// leave deletes all; then nothing is in use.
func (c *customer) leave() {
	c.t.Helper()
	if _, err := c.c.DeleteInstances(c.ctx, Operator, InstanceFilter{}); err != nil {
		c.t.Fatal(err)
	}
	c.untilGone()
	c.until("all volumes are gone", func() bool {
		list, _, err := c.c.Volumes(c.ctx, c.tenant.ID, Page{})
		for _, v := range list {
			if v.State != cluster.VolumeDeleting {
				_, err = c.c.DeleteVolume(c.ctx, c.tenant.ID, v.ID, false)
			}
		}
		if err != nil {
			c.t.Fatal(err)
		}
		return len(list) == 0
	})
	if usage := c.usage(); usage != (cluster.Usage{}) {
		c.t.Errorf("with nothing left, %+v are in use", usage)
	}
}
