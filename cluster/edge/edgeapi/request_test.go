package edgeapi

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
)

func TestRunIsValidated(t *testing.T) {
	one := func(c Container) []Container { return []Container{c} }
	web := Container{Name: "web", Image: "nginx", Ports: []cluster.PortSpec{{Port: 80, Published: 8080}}}
	a := Container{Name: "a", Image: "app", Colocate: true, Ports: web.Ports}
	b := Container{Name: "b", Image: "app", Colocate: true, Ports: []cluster.PortSpec{{Port: 8079, Last: 8081}}}
	large := Container{Image: "app", Args: []string{strings.Repeat("x", 30<<10)}}
	for _, c := range []struct {
		run  Run
		want string
	}{
		{Run{Containers: one(Container{Image: "nginx"}), Count: MaxContainers}, ""},
		{Run{Containers: []Container{web, a}}, ""}, // the same port, on two members
		{Run{}, "containers: must be from 1 to 64"},
		{Run{Containers: one(Container{Name: "Web", Image: "nginx"})}, `name: "Web" is not a valid name`},
		{Run{Containers: []Container{web, {Name: "db", Image: "db", MemoryMiB: 1}}}, "db.memory: must be from 6"},
		{Run{Containers: []Container{web, {Image: "db", CPUs: -1}}}, "containers[1].cpus: must be from"},
		{Run{Containers: one(Container{Image: "db", CPUClass: "fast"})}, "use low or high"},
		{Run{Containers: one(Container{Image: "db", Ports: []cluster.PortSpec{{Port: 1, Address: cluster.AtExternalIP}}})}, "no external IPs"},
		{Run{Containers: []Container{web, web}}, "web.name: is used twice"},
		{Run{Containers: []Container{a, b}}, "b.ports: 8080/tcp is also published by a"},
		{Run{Containers: one(web), Count: -1}, "count: must be from 1"},
		{Run{Containers: []Container{web, a}, Count: 2}, "count: applies to a single container"},
		{Run{Containers: one(a), Count: 2}, "co-location forbids"},
		{Run{Containers: one(Container{Name: strings.Repeat("x", 61), Image: "db"}), Count: 10}, "too long for the suffix -10"},
		{Run{Containers: slices.Repeat(one(large), 20)}, "at most 512 KiB"},
	} {
		err := c.run.Validate()
		if (c.want == "") != (err == nil) || err != nil && (!errors.Is(err, cluster.ErrInvalid) || !strings.Contains(fmt.Sprint(err), c.want)) {
			t.Errorf("got %v, want %q", err, c.want)
		}
	}
}
