package deploy

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/internal/require"
)

// applyServices applies a manifest that has a service for each count.
func applyServices(t *testing.T, c *client.Client, project string, counts ...int) error {
	text := fmt.Sprintf("name: %s\nworkloads:\n- {name: %[1]s, kind: container, image: busybox}\nservices:\n", project)
	for n, count := range counts {
		text += fmt.Sprintf("- {name: %s%d, workload: %[1]s, count: %[3]d}\n", project, n, count)
	}
	var files config.Files
	require.NoError(t, files.Read("app.yaml", strings.NewReader(text)))
	plan, err := NewPlan(t.Context(), c, &files, Options{})
	if err != nil {
		return err
	}
	return plan.Apply(t.Context())
}

func subnetOf(address netip.Addr) string {
	return netip.PrefixFrom(address, cluster.DefaultSubnetBits).Masked().String()
}

func TestProjectsGetASubnetThatHoldsThem(t *testing.T) {
	a := apiservertest.New(t) // without the loop of services, their instances stay owed
	c := a.Client(a.Tenant(apiservertest.Blue))
	for _, p := range []struct {
		name   string
		counts []int
		subnet string
	}{
		{"shop", []int{24, 24, 24, 24, 24, 24}, "172.16.0.0/24"}, // leaves 103 addresses
		{"blog", []int{1, 50, 40}, "172.16.1.0/24"},              // would leave 9
		{"wiki", []int{1, 50, 33}, "172.16.0.0/24"},              // leaves 16
		{"full", []int{1, 250}, "172.16.2.0/24"},
	} {
		require.NoError(t, applyServices(t, c, p.name, p.counts...))
		for n := range p.counts {
			s, err := c.Service(t.Context(), fmt.Sprint(p.name, n))
			if require.NoError(t, err); subnetOf(s.Address) != p.subnet {
				t.Errorf("%s has the address %s, want one in %s", s.Name, s.Address, p.subnet)
			}
		}
	}
	if err := applyServices(t, c, "huge", 1, 251); err == nil || !strings.Contains(err.Error(), "span subnets") {
		t.Errorf("a project that no subnet holds: %v", err)
	}

	instances, err := c.CreateInstances(t.Context(), api.CreateInstances{Workload: "shop", Count: 17})
	require.NoError(t, err)
	if last, next := instances[15].Addresses[0], instances[16].Addresses[0]; subnetOf(last) != "172.16.0.0/24" || subnetOf(next) != "172.16.1.0/24" {
		t.Errorf("the last two instances have %s and %s; they must leave the services their addresses", last, next)
	}
}
