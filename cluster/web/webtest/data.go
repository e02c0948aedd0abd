package webtest

import (
	"errors"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/controller/data/backup/backuptest"
)

// FillData adds to [Cluster.Fill] a snapshot, a backup and a deleted backup of db, and the volume
// uploads, which was restored from the snapshot and then deleted.
func (c *Cluster) FillData() *Cluster {
	c.t.Helper()
	for _, tenant := range []string{apiservertest.Blue, apiservertest.Green} {
		as := c.Client(c.Tenant(tenant))
		c.copyAndDelete(as, api.CreateSnapshot{Name: "before-upgrade", Instance: "db"}, "uploads")
		r := c.addRepository(as, "offsite", "s3:https://s3.example.com/"+tenant[len(tenant)-8:])
		c.must(c.backUp(as, r))
		first, err := as.Backups(c.t.Context())
		c.must(nil, err)
		for _, b := range first {
			c.must(nil, as.DeleteBackup(c.t.Context(), b.ID))
		}
		c.must(c.backUp(as, r))
	}
	return c
}

// hostileData adds copies with the longest names, and a repository whose failures have [Markup].
func (c *Cluster) hostileData(as *client.Client) {
	c.t.Helper()
	ctx := c.t.Context()
	name := LongName[1:]
	c.must(as.CreateVolume(ctx, api.CreateVolume{Name: name, SizeMiB: 1}))
	volumes := []api.InstanceVolume{{Volume: name, Target: "/srv"}}
	created, err := as.CreateInstances(ctx, api.CreateInstances{Workload: "described", Name: name, Volumes: volumes})
	c.must(nil, err)
	c.must(as.Wait(ctx, created, client.Ready, nil))
	c.copyAndDelete(as, api.CreateSnapshot{Name: LongName, Instance: name}, LongName[2:])
	r := c.addRepository(as, LongName[:cluster.MaxOwnerName], "s3:https://s3.example.com/"+LongName+"/"+LongName)
	c.must(c.backUp(as, r, name))
	c.Repositories.With(r.Address, func(stored *backuptest.Repository) {
		stored.Failure, stored.Damage = errors.New(Markup+Controls+LongName), Markup+Controls+LongName
	})
	_, failure := c.backUp(as, r, name)
	r, err = as.VerifyRepository(ctx, r.ID)
	c.must(nil, err)
	if _, damage := as.AwaitVerification(ctx, r); failure == nil || damage == nil {
		c.t.Fatalf("the broken repository reports %v and %v", failure, damage)
	}
}

// copyAndDelete takes a snapshot, creates a volume from it, and deletes that.
func (c *Cluster) copyAndDelete(as *client.Client, wanted api.CreateSnapshot, name string) {
	c.t.Helper()
	ctx := c.t.Context()
	snapshot, err := as.CreateSnapshot(ctx, wanted)
	c.must(nil, err)
	c.must(as.AwaitSnapshot(ctx, snapshot, nil))
	volume, err := as.CreateVolume(ctx, api.CreateVolume{Name: name, From: snapshot.ID})
	c.must(nil, err)
	c.must(as.AwaitRestore(ctx, volume.Restore, nil))
	c.must(nil, as.DeleteVolume(ctx, name))
	c.Until("the volume is deleted", func() bool {
		_, gone := as.Volume(ctx, name)
		_, err := as.Deletion(ctx, name)
		return gone != nil && err == nil
	})
}

func (c *Cluster) addRepository(as *client.Client, name, address string) api.Repository {
	c.t.Helper()
	r, err := as.CreateRepository(c.t.Context(), api.CreateRepository{Name: name, Address: address, RepositorySettings: api.RepositorySettings{
		Password:    new(Password),
		Credentials: &api.S3Credentials{AccessKeyID: "sample", SecretAccessKey: Password},
		Schedule:    new("0 3 29 2 *"),
		Keep:        &cluster.Retention{Daily: 7, Weekly: 4},
	}})
	c.must(nil, err)
	return r
}

func (c *Cluster) backUp(as *client.Client, r api.Repository, only ...string) (api.Repository, error) {
	r, err := as.StartBackup(c.t.Context(), r.ID, api.StartBackup{Instances: only})
	if err != nil {
		return r, err
	}
	return as.AwaitBackup(c.t.Context(), r)
}

// AwaitRestores waits until no tenant has a restore under way.
func (c *Cluster) AwaitRestores() {
	c.t.Helper()
	operator := c.Client(c.Operator())
	c.Until("all restores have ended", func() bool {
		all, err := operator.Restores(c.t.Context())
		c.must(nil, err)
		return !slices.ContainsFunc(all, func(r api.Restore) bool { return r.State == cluster.CopyPending || r.State == cluster.CopyRunning })
	})
}
