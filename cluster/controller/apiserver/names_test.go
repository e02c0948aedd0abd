package apiserver_test

import (
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestNamesOfOtherTenantsStayHidden(t *testing.T) {
	const blue, green = apiservertest.Blue, apiservertest.Green
	a, ctx := apiservertest.New(t), t.Context()
	owner := a.Client(a.Tenant(blue))
	workload, err := owner.CreateWorkload(ctx, sleeper("recipe"))
	require.NoError(t, err)
	instances, err := owner.CreateInstances(ctx, api.CreateInstances{Workload: "recipe", Name: "web"})
	require.NoError(t, err)
	volume, err := owner.CreateVolume(ctx, api.CreateVolume{Name: "data", SizeMiB: 64})
	require.NoError(t, err)
	image, err := owner.CreateImage(ctx, api.CreateImage{Name: "disk", Bytes: 1})
	require.NoError(t, err)

	all := map[string]string{blue: "blue", green: "green", workload.ID: "recipe", instances[0].ID: "web", volume.ID: "data", image.ID: "disk"}
	// The filler makes the client send a full request, and then a second one.
	ids := append(slices.Repeat([]string{green}, api.MaxNames), blue, workload.ID, instances[0].ID, volume.ID, image.ID, "web", "")
	for who, test := range map[string]struct {
		certificate string
		want        map[string]string
	}{
		"an operator":      {a.Operator(), all},
		"a user of both":   {a.Tenant(blue, green), all},
		"the other tenant": {a.Tenant(green), map[string]string{green: "green"}},
	} {
		got, err := a.Client(test.certificate).Names(ctx, ids)
		require.NoError(t, err)
		if diff := cmp.Diff(test.want, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", who, diff)
		}
	}
}
