package usecase

import (
	"errors"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// addRevisionFields sets the fields that schema 9 has added.
func addRevisionFields(tx store.Tx) (err error) {
	now := time.Now().UTC()
	for _, v := range slices.Collect(state.Volumes.All(tx)) {
		v.Directory, v.Folder = "/srv/shop", cluster.VolumeFolder{Path: "/srv/shop/state.json", File: true, Hash: "1", Granted: true}
		v.LastMounts = &[]cluster.LastMount{{Service: "db", Project: "shop", Program: "db", Number: 1, Target: "/data", Subpath: "a", Own: true}}
		err = errors.Join(err, state.Volumes.Put(tx, v))
	}
	for _, s := range slices.Collect(state.Subnets.All(tx)) {
		s.Network = "guest"
		err = errors.Join(err, state.Subnets.Put(tx, s))
	}
	for _, s := range slices.Collect(state.Services.All(tx)) {
		old := s.Current
		old.Recreates = 1
		old.Spec.OneOff = &cluster.OneOff{Attach: true, Input: true, TTY: true, Remove: true}
		old.Spec.Health = &cluster.Health{Port: 80, Path: "/", Headers: map[string]string{"Host": "shop.example.org"}}
		old.Spec.DNS, old.Spec.DNSSearch, old.Spec.UnsetEnvironment = []string{"192.0.2.53"}, []string{"example.org"}, []string{"DEBUG"}
		old.Spec.TTY, old.Spec.StdinOpen = true, true
		s.History, s.Ahead, s.Shares = []cluster.Revision{old}, []int{1}, map[int]cluster.Resources{2: {MemoryMiB: 64}}
		s.LastFailure = cluster.UpdateFailure{Revision: 2, Time: now, Instance: "shop-1", Log: "no such table\n"}
		s.Evacuation, s.Rollout.Failing = s.Obstacle, true
		err = errors.Join(err, state.Services.Put(tx, s))
		for _, i := range slices.Collect(state.Instances.By(tx, state.ByService, s.ID)) {
			i.Network, i.DNSName, i.Root, i.Cause, i.Grace = "guest", "db", 1, cluster.CausePull, cluster.Duration(time.Second)
			i.Member.Recreates, i.Member.Extra, i.Member.Rechecking, i.Member.HandedOver, i.Member.LogUntil = 1, true, true, true, now
			i.Member.Pull = cluster.ImagePull{Revision: 2, Image: "shop:2", Policy: cluster.PullAlways, Since: now, Ended: true, Error: "not found"}
			err = errors.Join(err, state.Instances.Put(tx, i))
		}
	}
	return err
}
