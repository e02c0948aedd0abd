package main

import (
	"cmp"
	"errors"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

type volume struct {
	Name             string          `json:"name" null:"refused" tf:"fixed"`
	SizeMiB          int64           `json:"size_mib,omitempty" tf:"sticky" doc:"it can only grow; required unless it is a copy"`
	Storage          cluster.Storage `json:"storage,omitempty" tf:"sticky fixed" doc:"local or ceph; the cluster's default if unset"`
	Backup           *bool           `json:"backup,omitempty" doc:"false leaves it out of backups"`
	api.CreateVolume `tf:"write-only" omit:"name size_mib storage project no_backup"`
	DiscardData      bool `json:"discard_data,omitempty" tf:"local" doc:"allow a plan to replace it with a new volume"`
	Owned
	State cluster.VolumeState `json:"state" tf:"output" doc:"such as available or attached"`
}

func (v volume) request() api.CreateVolume {
	r := v.CreateVolume
	r.Name, r.SizeMiB, r.Storage, r.NoBackup = v.Name, v.SizeMiB, v.Storage, v.Backup != nil && !*v.Backup
	return r
}

var volumes = kind[volume]{
	noun:      "volume",
	doc:       "Storage that outlives instances. The attributes image, volume, from and part give its first content, and are ignored once it exists.",
	read:      readVolume,
	normalize: func(v *volume) { v.Backup = cmp.Or(v.Backup, new(true)) },
	stale:     func(x *call, _, _ volume) (bool, error) { return x.unfinished, nil },
	check: func(x *call, old *volume, want volume) error {
		request := want.request()
		if old != nil {
			if want.SizeMiB < old.SizeMiB {
				return problem("size_mib", "a volume cannot shrink; set at least %d", old.SizeMiB)
			}
			request = api.CreateVolume{Name: want.Name, SizeMiB: want.SizeMiB}
		}
		return errorOf(x.try(api.PlanRequest{Volumes: []api.CreateVolume{request}}))
	},
	stake: func(x *call, ref string) (stake, error) {
		v, err := x.Volume(x.ctx, ref)
		switch {
		case v.State == cluster.VolumeDeleting:
			return noData, err
		case v.Content != "" && v.KeptFor == 0:
			return erasedData, err
		}
		return keptData, err
	},
	create: func(x *call, want volume) error {
		if err := x.revive("volume", want.Name); err != nil {
			return err
		}
		if x.ref != "" {
			old, err := readVolume(x, nil)
			if err != nil {
				return err
			}
			return updateVolume(x, old, want)
		}
		v, err := x.CreateVolume(x.ctx, want.request())
		if x.ref = v.ID; err != nil {
			return err
		}
		if v.Restore != "" {
			return errorOf(x.AwaitRestore(x.ctx, v.Restore, nil))
		}
		return x.poll("it is available", func() (bool, error) { return true, errorOf(x.AwaitVolume(x.ctx, v.ID, cluster.VolumeAvailable)) })
	},
	update: updateVolume,
	remove: func(x *call, _ volume) error {
		if err := x.DeleteVolume(x.ctx, x.ref); err != nil {
			return err
		}
		return awaitGone(x, x.Volume)
	},
}

func readVolume(x *call, _ *volume) (volume, error) {
	v, err := x.Volume(x.ctx, x.ref)
	if err == nil && v.Name == "" {
		err = errors.New("it has no name, because it was created with an instance; import that instead, or copy it with the attribute volume")
	}
	return volume{Owned: owned(v.ID, v.Tenant), Name: v.Name, SizeMiB: v.SizeMiB, Storage: v.Storage, Backup: new(!v.NoBackup), State: v.State}, err
}

func updateVolume(x *call, old, want volume) error {
	v, err := x.ConfigureVolume(x.ctx, x.ref, api.ConfigureVolume{SizeMiB: max(old.SizeMiB, want.SizeMiB), Backup: cmp.Or(want.Backup, new(true))})
	if err != nil {
		return err
	}
	return errorOf(x.AwaitGrown(x.ctx, v))
}
