package container_test

import (
	"context"
	"testing"

	"github.com/docker/docker/api/types/container"

	"github.com/ciaocloud/ciao/cluster"
	ours "github.com/ciaocloud/ciao/cluster/node/driver/container"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestNameLabels(t *testing.T) {
	require.Docker(t)
	n := newNode(t, "")
	instance := n.instance(t, untilStopped)
	instance.Owners = cluster.OwnerNames{Tenant: "blue", Project: "shop", Service: "web"}
	instance.Spec.Image = n.image(t, container.Config{Labels: map[string]string{"ciao.tenant-name": "red", "ciao.job-name": "billing", "other": "kept"}}, 1)
	t.Cleanup(func() { require.NoError(t, n.driver.Delete(context.Background(), instance.ID)) })
	create := func() container.InspectResponse {
		require.NoError(t, n.driver.Create(t.Context(), instance, nil))
		found, err := n.engine.ContainerInspect(t.Context(), ours.Name(n.config.Node, instance.ID))
		require.NoError(t, err)
		return found
	}
	first := create()
	for label, want := range map[string]string{
		"ciao.tenant-name": "blue", "ciao.project-name": "shop", "ciao.service-name": "web", "ciao.job-name": "",
		"ciao.instance-name": instance.Name, "other": "kept",
	} {
		if got := first.Config.Labels[label]; got != want {
			t.Errorf("%s is %q, want %q", label, got, want)
		}
	}
	instance.Generation, instance.Owners.Tenant = instance.Generation+1, "renamed"
	if create().ID != first.ID {
		t.Error("another name has replaced the container")
	}
}
