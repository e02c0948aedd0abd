package e2e

import (
	"context"
	"errors"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// silentGuest has a machine of an empty disk, which never asks for its address, told of. The
// launcher is given a shorter time for that.
func (m *machine) silentGuest(ctx context.Context, t *testing.T) {
	t.Helper()
	require.QEMU(t)
	m.configure("launcher", "guest_grace: 1s")
	operator := m.user(singlevm.OperatorName)
	if replaced, err := (singlevm.Layout{Root: t.TempDir()}).Upload(ctx, operator, "empty", emptyDisk(t, "16M")); err != nil || replaced {
		t.Fatalf("upload an image: replaced %t, %v", replaced, err)
	}
	spec := cluster.WorkloadSpec{Kind: cluster.KindVM, Image: "empty", Requirements: cluster.Requirements{VCPUs: cluster.VCPU, MemoryMiB: 64}}
	if _, err := operator.CreateWorkload(ctx, api.NewWorkload("empty", cluster.Public, spec.WithDefaults())); err != nil {
		t.Fatal(err)
	}
	blue := m.user("blue")
	made, err := blue.CreateInstances(ctx, api.CreateInstances{Workload: "empty", Name: "silent"})
	if err == nil {
		made, err = blue.Wait(ctx, made, client.Active, nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	machinetest.Eventually(t, "the silent guest is told of", commandLimit, func() bool {
		now, err := blue.Instance(ctx, made[0].ID)
		return err == nil && now.State == cluster.Active && strings.Contains(now.Reason, "ciao console silent")
	})
	events, err := blue.Events(ctx, client.EventFilter{Instance: made[0].ID})
	if err != nil || len(events) == 0 || events[len(events)-1].Reason != "Impaired" {
		t.Errorf("the machine's events are %+v, %v", events, err)
	}
	begun := takesOver(ctx, t, operator)
	if _, err = blue.DeleteInstance(ctx, made[0].ID); err == nil {
		_, err = blue.Wait(ctx, made, client.Deleted, nil)
	}
	if err == nil {
		err = singlevm.DropFormer(ctx, operator, "empty")
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := operator.Image(ctx, begun.ID); !errors.Is(err, cluster.ErrNotFound) {
		t.Errorf("nothing starts from the former image any more, and it is there: %v", err)
	}
}

// takesOver has an image of another content take the place of the one that an instance started
// from, which is kept for that.
func takesOver(ctx context.Context, t *testing.T, operator *client.Client) (former api.Image) {
	t.Helper()
	former, err := operator.Image(ctx, "empty")
	if err != nil {
		t.Fatal(err)
	}
	next := emptyDisk(t, "17M")
	for _, want := range []bool{true, false} { // the second time it is there
		replaced, err := singlevm.Layout{Root: t.TempDir()}.Upload(ctx, operator, "empty", next)
		if err == nil {
			err = singlevm.DropFormer(ctx, operator, "empty")
		}
		if err != nil || replaced != want {
			t.Fatalf("upload a newer image: replaced %t, want %t, %v", replaced, want, err)
		}
	}
	now, err := operator.Image(ctx, "empty")
	if err != nil || now.ID == former.ID || now.DiskBytes != 17<<20 {
		t.Errorf("the image is %+v, %v, not the newer one", now, err)
	}
	kept, err := operator.Image(ctx, former.ID)
	if err != nil || kept.Name != singlevm.FormerName("empty", former.Digest) {
		t.Errorf("the one that an instance started from is %+v, %v", kept, err)
	}
	return former
}

func emptyDisk(t *testing.T, size string) string {
	t.Helper()
	disk := filepath.Join(t.TempDir(), "empty.qcow2")
	if out, err := exec.Command("qemu-img", "create", "-q", "-f", "qcow2", disk, size).CombinedOutput(); err != nil {
		t.Fatalf("make an empty disk: %v: %s", err, out)
	}
	return disk
}
