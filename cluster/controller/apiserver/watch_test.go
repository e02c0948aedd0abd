package apiserver_test

import (
	"context"
	"encoding/json"
	"errors"
	"iter"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

// watching begins a watch. The returned function yields its changes up to the one with an id.
func watching(ctx context.Context, t *testing.T, c *client.Client, types ...string) (until func(id string) []api.Change) {
	next, stop := iter.Pull2(c.Watch(ctx, types...))
	t.Cleanup(stop)
	if change, err, _ := next(); err != nil || change.Type != api.ChangeResync {
		t.Fatalf("the watch begins with %+v, %v", change, err)
	}
	return func(id string) (changes []api.Change) {
		for {
			change, err, ok := next()
			if err != nil || !ok {
				t.Fatalf("the watch ended after %+v: %v", changes, err)
			}
			if change.ID == id {
				return changes
			}
			changes = append(changes, change)
		}
	}
}

func TestWatchCoversEveryNounAndKeepsTenantsApart(t *testing.T) {
	a := apiservertest.New(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	operator, blue := a.Client(a.Operator()), a.Client(a.Tenant(apiservertest.Blue))
	all, own := watching(ctx, t, operator), watching(ctx, t, blue)
	other := watching(ctx, t, a.Client(a.Tenant(apiservertest.Green)))
	released := watching(ctx, t, blue, api.ChangeInstance, api.ChangeNode, api.ChangeCNCI, api.ChangeProgress)

	made := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	token, err := operator.CreateToken(ctx, api.CreateToken{})
	made(nil, err)
	allowed := true
	made(operator.UpdateTenant(ctx, apiservertest.Blue, api.UpdateTenant{PrivilegedContainers: &allowed}))
	made(operator.CreatePool(ctx, api.CreatePool{Name: "lab", Addresses: []string{"203.0.113.16/28"}}))
	made(operator.CreateImage(ctx, api.CreateImage{Name: "hidden", Bytes: 1, Visibility: cluster.Internal}))
	made(blue.CreateExternalIP(ctx, api.CreateExternalIP{}))
	made(blue.CreateImage(ctx, api.CreateImage{Name: "root", Bytes: 1}))
	made(blue.CreateWorkload(ctx, sleeper("s")))
	volume, err := blue.CreateVolume(ctx, api.CreateVolume{Name: "data", SizeMiB: 1})
	made(nil, err)
	key, err := blue.CreateSSHKey(ctx, api.CreateSSHKey{Name: "key", Key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI" + strings.Repeat("A", 43)})
	made(nil, err)
	made(nil, blue.DeleteSSHKey(ctx, "key"))
	public := sleeper("everybody")
	public.Visibility = cluster.Public
	last, err := operator.CreateWorkload(ctx, public)
	made(nil, err)

	// summary lists the changes that are no events
	summary := func(changes []api.Change) (list []string) {
		for _, c := range changes {
			switch {
			case c.Type == api.ChangeEvent:
			case c.Deleted && c.ID == key.ID && c.Object == nil:
				list = append(list, c.Type+" deleted")
			case c.Object == nil || strings.Contains(string(*c.Object), token.Token):
				t.Errorf("change of %s %s has no object, or a secret", c.Type, c.ID)
			default:
				list = append(list, c.Type)
			}
		}
		return list
	}
	owned := []string{"external-ip", "image", "workload", "volume", "ssh-key", "ssh-key deleted"}
	if d := cmp.Diff(append([]string{"token", "tenant", "pool", "image", "pool"}, owned...), summary(all(last.ID))); d != "" {
		t.Errorf("the operator (-want +got):\n%s", d)
	}
	changes := own(last.ID)
	if d := cmp.Diff(append([]string{"tenant"}, owned...), summary(changes)); d != "" {
		t.Errorf("the owner (-want +got):\n%s", d)
	}
	if changes := other(last.ID); len(changes) > 0 {
		t.Errorf("another tenant saw %+v", changes)
	}
	var shown api.Volume
	made(nil, json.Unmarshal(*changes[slices.IndexFunc(changes, func(c api.Change) bool { return c.ID == volume.ID })].Object, &shown))
	if d := cmp.Diff(volume, shown); d != "" {
		t.Errorf("the volume (-created +watched):\n%s", d)
	}

	instances, err := blue.CreateInstances(ctx, api.CreateInstances{Workload: "s"})
	made(nil, err)
	isCNCI := func(c api.Change) bool { return c.Type == api.ChangeCNCI } // it precedes the instance
	if changes := slices.DeleteFunc(released(instances[0].ID), isCNCI); len(changes) > 0 {
		t.Errorf("a watcher of the released types saw %+v", changes)
	}
	for _, err := range blue.Watch(ctx, "volumes") {
		if !errors.Is(err, cluster.ErrInvalid) || !strings.Contains(err.Error(), "ssh-key") {
			t.Errorf("a type that does not exist: %v", err)
		}
		break
	}
}
