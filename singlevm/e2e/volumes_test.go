package e2e

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

const uploadSize = 32 << 20

// Volumes are made of nothing, of an image and of a volume, given to what runs and taken from it,
// and deleted, a VM boots from one, an image is uploaded; and each time the launcher, the
// controller or QEMU is killed at some moment of that. Each ends as it was asked for, with its
// content whole; the quota is exact, and nothing is left on the disk.
func TestMachineVolumesUnderKills(t *testing.T) {
	require.Slow(t)
	if require.RanOnOwnMachine(t) {
		return
	}
	v := &volumesUnderKills{underKills: newUnderKills(t, 2), directory: filepath.Join(nodeAt(1).Directory(), "volumes")}
	ctx, cancel := context.WithTimeout(t.Context(), 2*commandLimit)
	defer cancel()
	v.disks(ctx)
	v.guest(ctx)
	v.files(ctx)
	v.nothingLeft(ctx)
	v.cleanup()
	v.restored("volumes under kills")
}

type volumesUnderKills struct {
	*underKills
	directory string // of the node's volumes
}

// disks is the story of a VM that boots from a volume: nothing but its firmware runs, which is
// enough.
func (v *volumesUnderKills) disks(ctx context.Context) {
	v.Helper()
	_, err := v.blue.CreateWorkload(ctx, api.NewWorkload("boots", cluster.Private, cluster.WorkloadSpec{
		Kind: cluster.KindVM, Requirements: cluster.Requirements{VCPUs: cluster.VCPU, MemoryMiB: 128}, StopGrace: cluster.Duration(time.Second),
		Volumes: []cluster.VolumeSpec{{Volume: "root"}, {Volume: "data"}},
	}))
	require.NoError(v, err)
	raw := v.upload("disk", "controller", bulk())
	v.make(ctx, api.CreateVolume{Name: "root", Image: "disk"}, "controller")
	v.make(ctx, api.CreateVolume{Name: "data", SizeMiB: 8}, "")
	v.make(ctx, api.CreateVolume{Name: "extra", SizeMiB: 8}, "")
	v.newInstance(ctx, "boots", "launcher")
	v.attach(ctx, "extra", "boots", "launcher")
	v.strike("qemu", func() {})
	v.reaches(ctx, "boots", cluster.Active)
	v.stop(ctx, "boots", "launcher")
	v.detach(ctx, "extra", "controller")
	v.attach(ctx, "extra", "boots", "controller")
	v.delete(ctx, "boots", "launcher")
	for _, name := range []string{"root", "extra"} {
		v.becomes(ctx, name, cluster.VolumeAvailable)
		v.make(ctx, api.CreateVolume{Name: name + "-copy", Volume: name}, "launcher")
		v.same(ctx, v.disk(ctx, name), v.disk(ctx, name+"-copy"))
	}
	v.same(ctx, raw, v.disk(ctx, "root-copy"))
}

// guest is that of a disk which a running VM gets and gives back, for which its guest must agree.
// One that has just been started again by a kill has to boot before.
func (v *volumesUnderKills) guest(ctx context.Context) {
	v.Helper()
	_, err := v.blue.CreateWorkload(ctx, api.NewWorkload("guest", cluster.Private, cluster.WorkloadSpec{
		Kind: cluster.KindVM, Image: singlevm.TinyImage, Requirements: cluster.Requirements{VCPUs: cluster.VCPU, MemoryMiB: 128}, StopGrace: cluster.Duration(time.Second),
	}))
	require.NoError(v, err)
	v.make(ctx, api.CreateVolume{Name: "spare", SizeMiB: 8}, "")
	v.newInstance(ctx, "guest", "")
	for _, victim := range []string{"launcher", "controller", "qemu"} {
		v.attach(ctx, "spare", "guest", victim)
		v.reaches(ctx, "guest", cluster.Active)
		v.detach(ctx, "spare", victim)
		v.reaches(ctx, "guest", cluster.Active)
	}
	v.delete(ctx, "guest", "launcher")
	v.becomes(ctx, "spare", cluster.VolumeAvailable)
	v.same(ctx, v.disk(ctx, "extra"), v.disk(ctx, "spare")) // nobody wrote to either
}

func bulk() []byte { return bytes.Repeat([]byte("an image, which "), uploadSize/16) }

// files is that of a container with a volume that begins as an image, whose upload is cut.
func (v *volumesUnderKills) files(ctx context.Context) {
	v.Helper()
	v.upload("site", "controller", archived(v))
	v.make(ctx, api.CreateVolume{Name: "files", Image: "site"}, "")
	v.newInstance(ctx, singlevm.BusyboxWorkload, "launcher", api.InstanceVolume{Volume: "files", Target: "/files"})
	v.delete(ctx, singlevm.BusyboxWorkload, "controller")
	v.becomes(ctx, "files", cluster.VolumeAvailable)
	v.make(ctx, api.CreateVolume{Name: "files-copy", Volume: "files"}, "launcher")
	for _, name := range []string{"files", "files-copy"} {
		info, err := os.Stat(filepath.Join(v.directory, v.volume(ctx, name).ID, "files", "bulk"))
		if err != nil || info.Size() != uploadSize {
			v.Errorf("volume %s: %v, %v", name, info, err)
		}
	}
}

// nothingLeft deletes all volumes, and looks for what is left of them.
func (v *volumesUnderKills) nothingLeft(ctx context.Context) {
	v.Helper()
	all, err := v.blue.Volumes(ctx)
	require.NoError(v, err)
	if used := v.used(ctx)[api.QuotaVolumes]; used != float64(len(all)) || len(all) != 8 {
		v.Errorf("there are %d volumes, and the quota counts %g", len(all), used)
	}
	for i, one := range all {
		v.strike([]string{"launcher", "controller", ""}[i%3], func() {
			v.insist("delete volume "+one.Name, func() error { return v.blue.DeleteVolume(ctx, one.ID) }, func() bool {
				now, err := v.blue.Volume(ctx, one.ID)
				return errors.Is(err, cluster.ErrNotFound) || err == nil && now.State == cluster.VolumeDeleting
			})
		})
	}
	machinetest.Eventually(v, "all volumes are gone", commandLimit, func() bool {
		left, err := v.blue.Volumes(ctx)
		return err == nil && len(left) == 0
	})
	if used := v.used(ctx)[api.QuotaVolumes]; used != 0 {
		v.Errorf("there are no volumes, and the quota counts %g", used)
	}
	kept, err := v.blue.Deletions(ctx)
	require.NoError(v, err)
	for _, one := range all {
		if !slices.ContainsFunc(kept, func(d api.Deletion) bool { return d.Original == one.ID }) {
			v.Errorf("volume %s cannot be undeleted", one.Name)
		}
	}
	for _, d := range kept {
		require.NoError(v, v.blue.PurgeDeletion(ctx, d.ID))
	}
	machinetest.Eventually(v, "nothing is left on the disk", settleLimit, func() bool {
		left, err := filepath.Glob(filepath.Join(v.directory, "*", "*"))
		return err == nil && len(left) == 0
	})
}

func (v *volumesUnderKills) make(ctx context.Context, request api.CreateVolume, victim string) {
	v.Helper()
	v.strike(victim, func() {
		v.insist("create volume "+request.Name, func() error { _, err := v.blue.CreateVolume(ctx, request); return err }, func() bool {
			_, err := v.blue.Volume(ctx, request.Name)
			return err == nil
		})
	})
	v.becomes(ctx, request.Name, cluster.VolumeAvailable)
}

func (v *volumesUnderKills) volume(ctx context.Context, name string) (found api.Volume) {
	v.Helper()
	v.insist("look at volume "+name, func() (err error) { found, err = v.blue.Volume(ctx, name); return err }, nil)
	return found
}

// becomes waits for a state of a volume that stays.
func (v *volumesUnderKills) becomes(ctx context.Context, name string, state cluster.VolumeState) {
	v.Helper()
	becomes(v, "volume "+name, state, func() (cluster.VolumeState, string) {
		now := v.volume(ctx, name)
		return now.State, now.Reason
	})
}

func (v *volumesUnderKills) attach(ctx context.Context, name, instance, victim string) {
	v.Helper()
	v.change(ctx, name, victim, cluster.VolumeAttached, func() error {
		_, err := v.blue.AttachVolume(ctx, name, api.AttachVolume{Instance: instance})
		return err
	})
}

func (v *volumesUnderKills) detach(ctx context.Context, name, victim string) {
	v.Helper()
	v.change(ctx, name, victim, cluster.VolumeAvailable, func() error { _, err := v.blue.DetachVolume(ctx, name); return err })
}

// change has a volume change hands.
func (v *volumesUnderKills) change(ctx context.Context, name, victim string, wanted cluster.VolumeState, request func() error) {
	v.Helper()
	before := v.volume(ctx, name).State
	ask := func() {
		v.insist(fmt.Sprintf("have volume %s %s", name, wanted), request, func() bool { return v.volume(ctx, name).State != before })
	}
	v.strike(victim, ask)
	machinetest.Eventually(v, fmt.Sprintf("volume %s is %s", name, wanted), commandLimit, func() bool {
		now := v.volume(ctx, name)
		if now.State == before {
			v.Logf("volume %s is %s as before: %s", name, now.State, now.Reason)
			ask()
		}
		return now.State == wanted
	})
}

// archived is a tar with the file bulk.
func archived(t testing.TB) []byte {
	t.Helper()
	var packed bytes.Buffer
	w := tar.NewWriter(&packed)
	err := w.WriteHeader(&tar.Header{Name: "bulk", Mode: 0o644, Size: uploadSize})
	if err == nil {
		_, err = w.Write(bulk())
	}
	require.NoError(t, errors.Join(err, w.Close()))
	return packed.Bytes()
}

// upload uploads an image by the ciao command, which is given until it is done, and returns the
// file.
func (v *volumesUnderKills) upload(name, victim string, content []byte) (file string) {
	v.Helper()
	file = filepath.Join(v.TempDir(), "image")
	require.NoError(v, os.WriteFile(file, content, 0o600))
	as := paths.Client(singlevm.OperatorName)
	command := func() *exec.Cmd {
		return exec.CommandContext(v.Context(), v.program("ciao"), "create", "image", name, "--file", file, "--tenant", "blue", "--controller", as.Controller, "--cert", as.Certificate, "--ca-cert", as.CA)
	}
	first := command()
	v.strike(victim, func() {
		require.NoError(v, first.Start())
	})
	_ = first.Wait() // killed early enough, it has not even begun
	machinetest.Eventually(v, "the image is uploaded", commandLimit, func() bool {
		again := v.run(command())
		return again.code == 0 || strings.Contains(again.err, "choose another") // it is there
	})
	left, err := os.ReadDir(filepath.Join(paths.Controller(), "images", "uploads"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) || len(left) > 0 {
		v.Errorf("left of uploads: %v, %v", left, err)
	}
	return file
}

func (v *volumesUnderKills) disk(ctx context.Context, name string) string {
	v.Helper()
	return filepath.Join(v.directory, v.volume(ctx, name).ID, "disk.qcow2")
}

// same wants two disks to have the same content.
func (v *volumesUnderKills) same(ctx context.Context, one, other string) {
	v.Helper()
	if said, err := exec.CommandContext(ctx, "qemu-img", "compare", one, other).CombinedOutput(); err != nil {
		v.Errorf("disks %s and %s: %v: %s", one, other, err, said)
	}
}
