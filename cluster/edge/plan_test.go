package edge

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
)

func TestGeneratedNames(t *testing.T) {
	for image, stem := range map[string]string{
		"nginx":                                 "nginx-",
		"registry.example:5000/team/My_App:1.2": "my-app-",
		"redis@sha256:00":                       "redis-",
		"a/_":                                   "container-",
		strings.Repeat("x", 200):                "xxx",
	} {
		if name := generateName(image); !strings.HasPrefix(name, stem) || !cluster.ValidName(edgeapi.CopyName(name, edgeapi.MaxContainers)) {
			t.Errorf("%s is named %q", image, name)
		}
	}
}

func TestOrderOfPlacing(t *testing.T) {
	ports := []cluster.PortSpec{{Port: 80}}
	equal(t, "groups", fmt.Sprint(groupsOf([]edgeapi.Container{
		{Name: "small"},
		{Name: "large", MemoryMiB: 1024},
		{Name: "fast", CPUClass: edgeapi.High},
		{Name: "db", Ports: ports},
		{Name: "web", Ports: ports, MemoryMiB: 2048},
	})), "[db web fast large small]")
}

func TestAddressVariables(t *testing.T) {
	earlier := []edgeapi.Status{
		{Name: "3d-store", Member: address(2), Ports: []edgeapi.PublishedPort{{Published: 5353, Port: 53}, {Published: 16000, Port: 53, Protocol: cluster.UDP}, {Published: 8080, Port: 80}}},
		{Name: "closed", Member: address(3)},
	}
	user := group{{Name: "web", Image: "app", Environment: map[string]string{"_3D_STORE_PORT": "mine"}}}
	got, complete := user.withAddresses(earlier)
	equal(t, "environment", got[0].Environment, map[string]string{"_3D_STORE_HOST": "192.0.2.2", "_3D_STORE_PORT": "mine", "_3D_STORE_PORT_53": "5353", "_3D_STORE_PORT_80": "8080"})
	equal(t, "complete", complete, true)
	equal(t, "the user's own variables", len(user[0].Environment), 1)

	for port := range cluster.MaxNamedPorts {
		earlier[1].Ports = append(earlier[1].Ports, edgeapi.PublishedPort{Published: 1000 + port, Port: 1000 + port})
	}
	user[0].Environment["OWN"] = "1"
	if got, complete = user.withAddresses(earlier); complete || got[0].Validate() != nil || got[0].Environment["CLOSED_HOST"] == "" {
		t.Errorf("too many ports: complete %v, %d variables, error %v", complete, len(got[0].Environment), got[0].Validate())
	}
}
