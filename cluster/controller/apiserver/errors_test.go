package apiserver_test

import (
	"errors"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

func TestErrorsNameTheirResource(t *testing.T) {
	a := apiservertest.New(t)
	ctx := t.Context()
	blue := a.Client(a.Tenant(apiservertest.Blue))
	vm := api.CreateWorkload{Name: "vm", Kind: cluster.KindVM, Image: "absent"}
	if _, err := blue.CreateWorkload(ctx, vm); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		err, class error
		kind, ref  string
	}{
		{second(blue.Instance(ctx, "web")), cluster.ErrNotFound, "instance", "web"},
		{second(blue.SSHKey(ctx, "laptop")), cluster.ErrNotFound, "ssh-key", "laptop"},
		{second(blue.CreateInstances(ctx, api.CreateInstances{Workload: "web"})), cluster.ErrNotFound, "workload", "web"},
		{second(blue.CreateInstances(ctx, api.CreateInstances{Workload: "vm"})), cluster.ErrNotFound, "image", "absent"},
		{second(blue.CreateWorkload(ctx, vm)), cluster.ErrExists, "workload", "vm"},
	} {
		var about *cluster.RefError
		if !errors.Is(test.err, test.class) || !errors.As(test.err, &about) || about.Kind != test.kind || about.Ref != test.ref {
			t.Errorf("error %q is about %#v, want %s %s: %v", test.err, about, test.kind, test.ref, test.class)
		}
	}
}
