package apiserver_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/internal/require"
)

// largeWorkload takes about 360 KB in the store, because JSON escapes each < in six bytes.
func largeWorkload(name string) api.CreateWorkload {
	workload := sleeper(name)
	workload.Environment = map[string]string{"FILL": strings.Repeat("<", 60_000)}
	return workload
}

func wantRefusal(t *testing.T, err error, bound string) {
	t.Helper()
	if !errors.Is(err, cluster.ErrOverQuota) || !strings.HasSuffix(err.Error(), "raise the quota "+bound) {
		t.Errorf("error = %v, want a refusal that names %s", err, bound)
	}
}

func TestTenantCannotFillTheStore(t *testing.T) {
	require.Slow(t)
	a := apiservertest.New(t)
	ctx := t.Context()
	green, operator := a.Client(a.Tenant(apiservertest.Green)), a.Client(a.Operator())
	var err error
	for n := 0; err == nil && n < 100; n++ {
		_, err = green.CreateWorkload(ctx, largeWorkload(fmt.Sprint("w", n)))
	}
	wantRefusal(t, err, "stored_workloads_mib")
	_, err = green.CreateInstances(ctx, api.CreateInstances{Workload: "w0", Count: 10_000})
	wantRefusal(t, err, "stored_instances_mib")
	if _, err := green.CreateInstances(ctx, api.CreateInstances{Workload: "w0"}); err != nil {
		t.Errorf("an instance of a tenant at its bound of workloads: %v", err)
	}
	if _, err := a.Client(a.Tenant(apiservertest.Blue)).CreateWorkload(ctx, largeWorkload("w")); err != nil {
		t.Errorf("another tenant's workload: %v", err)
	}

	raise := api.UpdateQuota{Limits: map[string]string{"stored_workloads_mib": "unlimited"}}
	if _, err := green.UpdateQuota(ctx, "green", raise); !errors.Is(err, cluster.ErrPermission) {
		t.Errorf("a tenant raises its own bound: %v", err)
	}
	if _, err := operator.UpdateQuota(ctx, "green", raise); err != nil {
		t.Fatal(err)
	}
	if _, err := green.CreateWorkload(ctx, largeWorkload("more")); err != nil {
		t.Errorf("after the bound was raised: %v", err)
	}
	quota, err := green.Quota(ctx, "green")
	if want := (api.QuotaItem{Name: "stored_workloads_mib", Limit: "unlimited", Used: 17}); !slices.Contains(quota.Stored, want) {
		t.Errorf("bounds = %v, %v; want %v among them", quota.Stored, err, want)
	}
}

func TestOperatorSetsEachBound(t *testing.T) {
	a := apiservertest.New(t)
	ctx := t.Context()
	green, operator := a.Client(a.Tenant(apiservertest.Green)), a.Client(a.Operator())
	if _, err := green.CreateWorkload(ctx, sleeper("web")); err != nil {
		t.Fatal(err)
	}
	const key = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"
	for noun, create := range map[string]func() error{
		"workloads": func() error { return second(green.CreateWorkload(ctx, sleeper("more"))) },
		"instances": func() error { return second(green.CreateInstances(ctx, api.CreateInstances{Workload: "web"})) },
		"volumes":   func() error { return second(green.CreateVolume(ctx, api.CreateVolume{SizeMiB: 1})) },
		"images":    func() error { return second(green.CreateImage(ctx, api.CreateImage{Name: "i", Bytes: 1})) },
		"ssh_keys":  func() error { return second(green.CreateSSHKey(ctx, api.CreateSSHKey{Name: "k", Key: key})) },
	} {
		set := func(rows, size string) {
			limits := map[string]string{"stored_" + noun: rows, "stored_" + noun + "_mib": size}
			if _, err := operator.UpdateQuota(ctx, "green", api.UpdateQuota{Limits: limits}); err != nil {
				t.Fatal(err)
			}
		}
		set("0", "1")
		wantRefusal(t, create(), "stored_"+noun)
		set("2", "0")
		wantRefusal(t, create(), "stored_"+noun+"_mib")
		set("2", "1")
		if err := create(); err != nil {
			t.Errorf("%s within the bounds: %v", noun, err)
		}
	}
}
