package apiserver_test

import (
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

func TestInstanceReturnsWhatItWasCreatedWith(t *testing.T) {
	a, ctx := apiservertest.NewStill(t), t.Context()
	c, viewer := a.Client(a.Tenant(apiservertest.Blue)), a.As(cluster.RoleViewer, apiservertest.Blue)
	key := func(letter string) string {
		return "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI" + strings.Repeat(letter, 43)
	}
	a.Change(func(tx store.Tx) error {
		return state.Images.Add(tx, cluster.Image{
			ID: "24242424-2424-4424-8424-242424242424", Tenant: apiservertest.Blue, Name: "disk", Format: cluster.FormatQcow2, State: cluster.ImageActive,
		})
	})
	sure(c.CreateSSHKey(ctx, api.CreateSSHKey{Name: "laptop", Key: key("C")}))(t)
	sure(c.CreateWorkload(ctx, api.CreateWorkload{
		Name: "vm", Kind: cluster.KindVM, Image: "disk", SSHKeys: []string{key("A")}, Environment: map[string]string{"SAME": "1", "INHERITED": "1"},
	}))(t)
	request := api.CreateInstances{
		Workload: "vm", Name: "db", SSHKeys: []string{key("B")}, SSHKeyNames: []string{"laptop"}, Environment: map[string]string{"SAME": "1", "OWN": "hunter2"},
	}
	created := sure(c.CreateInstances(ctx, request))(t)
	returns := func(want api.CreateInstances) {
		t.Helper()
		got := sure(c.Instance(ctx, "db"))(t)
		if !maps.Equal(got.Environment, want.Environment) || !slices.Equal(got.SSHKeys, want.SSHKeys) || !slices.Equal(got.SSHKeyNames, want.SSHKeyNames) {
			t.Errorf("it has %v, %q and %q, want %+v", got.Environment, got.SSHKeys, got.SSHKeyNames, want)
		}
	}
	returns(request)

	seen := sure(viewer.Instance(ctx, "db"))(t)
	brief := string(sure(json.Marshal([]any{seen, created, sure(c.Instances(ctx, client.InstanceFilter{}))(t)}))(t))
	if !seen.Redacted || strings.Contains(brief, "hunter2") || strings.Contains(brief, "ssh_key") {
		t.Errorf("a viewer and the lists get %s", brief)
	}

	// An earlier release kept no record.
	sure(c.StopInstance(ctx, "db"))(t)
	a.Change(func(tx store.Tx) error {
		i, err := state.Instances.Get(tx, seen.ID)
		i.Added = nil
		return errors.Join(err, state.Instances.Put(tx, i))
	})
	returns(api.CreateInstances{SSHKeys: []string{key("B"), key("C")}, Environment: map[string]string{"OWN": "hunter2"}})
}

func TestLabelInstance(t *testing.T) {
	type labels = map[string]string
	a, ctx := apiservertest.NewStill(t), t.Context()
	c := a.Client(a.Tenant(apiservertest.Blue))
	sure(c.CreateWorkload(ctx, api.CreateWorkload{Name: "w", Kind: cluster.KindContainer, Image: "busybox"}))(t)
	sure(c.CreateInstances(ctx, api.CreateInstances{Workload: "w", Name: "w", Count: 2, Labels: labels{"tier": "a", "draft": "", "edge.name": "x"}}))(t)
	first, second := c.Guarded(), c.Guarded()
	sure(first.Instance(ctx, "w-1"))(t)
	sure(second.Instance(ctx, "w-1"))(t)
	sure(first.LabelInstance(ctx, "w-1", api.LabelInstance{Set: labels{"tier": "b"}, Remove: []string{"draft", "absent"}}))(t)
	if _, err := second.LabelInstance(ctx, "w-1", api.LabelInstance{Set: labels{"tier": "c"}}); !errors.Is(err, cluster.ErrConflict) {
		t.Errorf("with an old ETag: %v", err)
	}

	most := labels{}
	for n := range cluster.MaxLabels {
		most[strconv.Itoa(n)] = ""
	}
	for name, change := range map[string]api.LabelInstance{
		"nothing":            {},
		"set and removed":    {Set: labels{"a": ""}, Remove: []string{"a"}},
		"too many in all":    {Set: most},
		"reserved added":     {Set: labels{cluster.ComposeProjectLabel: "shop"}},
		"reserved rewritten": {Set: labels{"edge.name": "y"}},
		"reserved removed":   {Remove: []string{"edge.name"}},
	} {
		if _, err := c.LabelInstance(ctx, "w-1", change); !errors.Is(err, cluster.ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
	for label, want := range map[string]labels{"tier=b": {"tier": "b", "edge.name": "x"}, "draft": {"tier": "a", "draft": "", "edge.name": "x"}} {
		if found := sure(c.Instances(ctx, client.InstanceFilter{Labels: []string{label}}))(t); len(found) != 1 || !maps.Equal(found[0].Labels, want) {
			t.Errorf("%s selects %+v", label, found)
		}
	}
}
