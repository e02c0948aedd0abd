package subject_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

const (
	red  = "11111111-1111-4111-8111-111111111111"
	blue = "22222222-2222-4222-8222-222222222222"
	// the id of blue's volume, workload, image and snapshot
	blues = "33333333-3333-4333-8333-333333333333"
)

// open returns a store in which red may use 1000 MiB, and blue has one of everything.
func open(t *testing.T) *store.DB {
	t.Helper()
	db := looptest.Open(t)
	quota := cluster.NoQuota()
	quota.DiskMiB = 1000
	looptest.Write(t, db, func(tx store.Tx) error {
		return errors.Join(
			looptest.PutTenant(tx, cluster.Tenant{ID: red, Name: "red", SubnetBits: 24, Quota: quota}),
			state.Volumes.Put(tx, cluster.Volume{ID: blues, Tenant: blue, Name: "data", State: cluster.VolumeAvailable, Made: true}),
			state.Workloads.Put(tx, cluster.Workload{ID: blues, Tenant: blue, Name: "secret-plan"}),
			state.Images.Put(tx, cluster.Image{ID: blues, Tenant: blue, Name: "os", Digest: "d", State: cluster.ImageActive, Format: cluster.FormatQcow2}),
			state.Snapshots.Put(tx, cluster.Snapshot{ID: blues, Tenant: blue, Name: "theirs", State: cluster.CopyReady}))
	})
	return db
}

// forged is a backup of tenant red that refers to tenant blue's rows wherever it can.
func forged() cluster.Backup {
	i := cluster.Instance{ID: "old", Name: "db", Tenant: blue, Workload: blues, Service: blues, Node: "gone"}
	i.Spec = cluster.WorkloadSpec{Kind: cluster.KindContainer, Image: "postgres", Volumes: []cluster.VolumeSpec{{Volume: blues, Target: "/x"}}}
	v := cluster.Volume{ID: blues, Name: "data", Tenant: blue, Source: blues, Instance: i.ID, Place: cluster.VolumePlace{Target: "/data"}}
	part := cluster.Part{ID: "p", Role: cluster.PartVolume, Volume: blues, Name: "data", Content: cluster.ContentFiles, SizeMiB: 10}
	return cluster.Backup{
		ID:      uuid.NewString(),
		Name:    "nightly",
		Tenant:  red,
		State:   cluster.CopyReady,
		Subject: cluster.Subject{Instance: &i, Volumes: []cluster.Volume{v}},
		Parts:   []cluster.Part{part},
	}
}

func createInstance(t *testing.T, db *store.DB, b cluster.Backup) (i cluster.Instance, r cluster.Restore, err error) {
	_, err = db.Update(t.Context(), func(tx store.Tx) (err error) {
		i, r, err = subject.CreateInstance(tx, state.Site{}, subject.FromBackup(b), "")
		return err
	})
	return i, r, err
}

func TestForgedBackupReachesNoOtherTenant(t *testing.T) {
	db, b := open(t), forged()
	b.Subject.Instance.Spec.Requirements.Hostname = "gone"
	i, r, err := createInstance(t, db, b)
	if err != nil {
		t.Fatal(err)
	}
	if i.Tenant != red || i.Workload != "" || i.Service != "" || i.Node != "" || i.Spec.Requirements.Hostname != "" || len(r.Warnings) != 1 {
		t.Errorf("the instance is %+v, with the warnings %q", i, r.Warnings)
	}
	mounts := state.MountsOf(db.Latest(), i.ID)
	if v := mounts[0].Volume; len(mounts) != 1 || v.Tenant != red || v.Source != "" || v.Name != "data" || v.Restoring != r.ID || r.Parts[0].Volume != v.ID {
		t.Errorf("its mounts are %+v, and the restore is %+v", mounts, r)
	}
	for _, ref := range []string{blues, "theirs", "snapshot/theirs", blue + "/theirs"} {
		if _, err := subject.Find(db.Latest(), red, ref); !errors.Is(err, cluster.ErrNotFound) {
			t.Errorf("red looks for %s: %v", ref, err)
		}
	}
}

func TestBackupIsValidatedLikeARequest(t *testing.T) {
	for says, edit := range map[string]func(b *cluster.Backup, i *cluster.Instance){
		"may not run privileged": func(_ *cluster.Backup, i *cluster.Instance) { i.Spec.Privileged = true },
		"secret":                 func(_ *cluster.Backup, i *cluster.Instance) { i.Spec.Secrets = []string{"password"} },
		`security group "db"`:    func(_ *cluster.Backup, i *cluster.Instance) { i.Spec.SecurityGroups = []string{"db"} },
		"memory_mib":             func(_ *cluster.Backup, i *cluster.Instance) { i.Spec.Requirements.MemoryMiB = -1 },
		"lower-case":             func(_ *cluster.Backup, i *cluster.Instance) { i.Name = "../db" },
		"network":                func(_ *cluster.Backup, i *cluster.Instance) { i.Network = "a b" },
		"which is gone":          func(_ *cluster.Backup, i *cluster.Instance) { i.Image = &cluster.ImageContent{ID: blues, Digest: "d"} },
		"reserved":               func(b *cluster.Backup, _ *cluster.Instance) { b.Subject.Volumes[0].Place.Target = "/proc" },
		"quota disk_mib":         func(b *cluster.Backup, _ *cluster.Instance) { b.Parts[0].Bytes = 1001 << 20 },
		"parts[0]":               func(b *cluster.Backup, _ *cluster.Instance) { b.Parts[0].SizeMiB = -5 },
		"parts[1]":               func(b *cluster.Backup, _ *cluster.Instance) { b.Parts = append(b.Parts, b.Parts[0]) },
		"needs a filesystem":     func(b *cluster.Backup, _ *cluster.Instance) { b.Parts[0].Content = cluster.ContentDisk },
		"only a ready one":       func(b *cluster.Backup, _ *cluster.Instance) { b.State = cluster.CopyRunning },
		"not an instance":        func(b *cluster.Backup, _ *cluster.Instance) { b.Subject.Instance = nil },
		"cannot have": func(b *cluster.Backup, _ *cluster.Instance) {
			b.Parts = append(b.Parts, cluster.Part{Role: cluster.PartRootDisk, Content: cluster.ContentDisk})
		},
		"malformed": func(b *cluster.Backup, _ *cluster.Instance) {
			b.Parts = append(b.Parts, cluster.Part{Role: cluster.PartImageVolume, Content: cluster.ContentFiles, Target: "/a/../../etc"})
		},
	} {
		b := forged()
		edit(&b, b.Subject.Instance)
		if _, _, err := createInstance(t, open(t), b); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("the error is %v, want one with %q", err, says)
		}
	}
}

func machineBackup() cluster.Backup {
	b := forged()
	i, v := b.Subject.Instance, &b.Subject.Volumes[0]
	i.Spec, i.Image = cluster.WorkloadSpec{Kind: cluster.KindVM, Image: "os"}, &cluster.ImageContent{ID: blues, Digest: "d"}
	v.Place.Target, b.Parts[0].Content, b.Parts[0].Storage = "", cluster.ContentDisk, cluster.StorageCeph
	b.Parts = append(b.Parts, cluster.Part{ID: "root", Role: cluster.PartRootDisk, Content: cluster.ContentDisk, Bytes: 100 << 20})
	return b
}

func TestMachineWithoutItsImageBootsFromAVolume(t *testing.T) {
	db := open(t)
	i, r, err := createInstance(t, db, machineBackup())
	if err != nil {
		t.Fatal(err)
	}
	mounts := state.MountsOf(db.Latest(), i.ID)
	root := mounts[0].Volume
	restored := slices.ContainsFunc(r.Parts, func(p cluster.Part) bool { return p.ID == "root" && p.Volume == root.ID })
	if !i.Spec.BootsFromVolume() || i.Image != nil || len(mounts) != 2 || !root.Ephemeral || root.SizeMiB != 100 || !restored || mounts[1].Volume.Shared() {
		t.Errorf("the instance is %+v with the mounts %+v", i, mounts)
	}
}

func TestCreateVolumeChoosesAPart(t *testing.T) {
	for _, test := range []struct {
		options subject.VolumeOptions
		size    int64
		says    string
	}{
		{subject.VolumeOptions{Part: "root_disk"}, 100, ""},
		{subject.VolumeOptions{Part: "data", SizeMiB: 20}, 20, ""},
		{subject.VolumeOptions{Part: "data", SizeMiB: 9}, 0, "at least as large"},
		{subject.VolumeOptions{Part: "logs"}, 0, "choose one of: data, root_disk"},
		{subject.VolumeOptions{}, 0, "has 2 parts"},
	} {
		var v cluster.Volume
		_, err := open(t).Update(t.Context(), func(tx store.Tx) (err error) {
			v, _, err = subject.CreateVolume(tx, state.Site{}, subject.FromBackup(machineBackup()), test.options)
			return err
		})
		if test.says == "" && (err != nil || v.SizeMiB != test.size || !v.Made) || test.says != "" && (err == nil || !strings.Contains(err.Error(), test.says)) {
			t.Errorf("%+v: %+v, %v", test.options, v, err)
		}
	}
}

func TestNewVolumesStayOutOfBackups(t *testing.T) {
	db, b := open(t), forged()
	for n, name := range []string{"cache", "logs", "copied", "spool"} { // the backup holds only data and copied
		v := cluster.Volume{ID: name, Name: name, SizeMiB: 1, Instance: "old", NoBackup: name != "logs"}
		v.Place = cluster.VolumePlace{Target: "/" + name, Number: []int{-1, 1, 2, 3}[n]}
		b.Subject.Volumes = append(b.Subject.Volumes, v)
	}
	b.Parts = append(b.Parts, cluster.Part{ID: "q", Role: cluster.PartVolume, Volume: "copied", Content: cluster.ContentFiles})
	i, _, err := createInstance(t, db, b)
	var excluded []string
	for _, m := range state.MountsOf(db.Latest(), i.ID) {
		if m.Volume.NoBackup {
			excluded = append(excluded, m.Place.Target)
		}
	}
	if err != nil || !slices.Equal(excluded, []string{"/cache", "/copied", "/spool"}) {
		t.Errorf("backups leave out %q: %v", excluded, err)
	}
}

func TestHardLinksNeedNoQuota(t *testing.T) {
	for name, test := range map[string]struct {
		run             uint64
		unique, wantMiB int64
	}{
		"imported":                 {0, 50 << 20, 50},
		"made here":                {1, 50 << 20, 50},
		"made here by release 0.4": {1, 0, 10},
	} {
		b := forged()
		b.Run, b.Parts[0].Bytes, b.Parts[0].UniqueBytes = test.run, 5000<<20, test.unique
		if _, r, err := createInstance(t, open(t), b); err != nil || r.Parts[0].SizeMiB != test.wantMiB {
			t.Errorf("%s: got %+v, %v, want %d MiB", name, r.Parts, err, test.wantMiB)
		}
	}
}

func TestRestoresKeepTheArchitecture(t *testing.T) {
	machine, container := machineBackup(), forged()
	machine.Subject.Instance.Image.Architecture, container.Subject.Instance.Architecture = cluster.ARM64, cluster.ARM64
	for want, backups := range map[cluster.Architecture][]cluster.Backup{cluster.ARM64: {machine, container}, cluster.AMD64: {machineBackup(), forged()}} {
		for _, b := range backups {
			db := open(t)
			_, err := db.Update(t.Context(), func(tx store.Tx) (err error) {
				for _, a := range cluster.Architectures() {
					n := cluster.Node{ID: string(a), Architecture: a, State: cluster.NodeReady, Features: cluster.Features()}
					n.Roles, n.Kinds = []cluster.NodeRole{cluster.Compute}, []cluster.Kind{cluster.KindVM, cluster.KindContainer}
					if a != want {
						n.Capacity.DiskMiB = 1000
					}
					err = errors.Join(err, state.Nodes.Put(tx, n))
				}
				return err
			})
			i, _, failed := createInstance(t, db, b)
			if got := subject.ChooseNode(db.Latest(), cluster.FeatureBackups, nil, i); got != string(want) {
				t.Errorf("a %s of %s is restored on %q (%v, %v)", i.Kind, want, got, err, failed)
			}
		}
	}
}

func TestRollbackRefusesADiskOfAnotherArchitecture(t *testing.T) {
	b := machineBackup()
	namesake := *b.Subject.Instance
	namesake.Kind, namesake.Image = cluster.KindVM, &cluster.ImageContent{Architecture: cluster.ARM64, DiskBytes: 1 << 30}
	_, err := open(t).Update(t.Context(), func(tx store.Tx) error {
		_, err := subject.Rollback(tx, subject.Target{Instance: &namesake}, subject.FromBackup(b), subject.RollbackOptions{})
		return err
	})
	if err == nil || !strings.Contains(err.Error(), "is for amd64, and instance db is arm64") {
		t.Errorf("the error is %v", err)
	}
}
