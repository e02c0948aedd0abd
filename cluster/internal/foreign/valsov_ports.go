package foreign

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

var dockerPort = lazyregexp.New(`^([0-9]{1,5})(?:-([0-9]{1,5}))?(?:/((?i)tcp|udp))?$`)

// parseDockerPort reads PORT[-LAST][/PROTOCOL].
func parseDockerPort(text string) (port cluster.PortSpec, ok bool) {
	found := dockerPort.FindStringSubmatch(text)
	if found == nil {
		return port, false
	}
	port.Port, _ = strconv.Atoi(found[1]) // digits
	last, _ := strconv.Atoi(cmp.Or(found[2], found[1]))
	if last != port.Port {
		port.Last = last
	}
	port.Protocol = cmp.Or(cluster.Protocol(strings.ToLower(found[3])), cluster.TCP)
	return port, port.Port >= 1 && port.Port <= last && last <= maxPort
}

const (
	maxPort     = 1<<16 - 1
	notTaskPort = `%q is not a port; write a number from 1 to 65535 and tcp or udp, such as "80/tcp"`
)

// taskPorts publishes a task's bound ports, and then its other exposed ports at chosen numbers.
func (t *translation) taskPorts(task valsovTask, at string, from origins) (ports []cluster.PortSpec) {
	chosen := 0
	add := func(path string, port cluster.PortSpec) {
		from[fmt.Sprintf("ports[%d]", len(ports))], ports = path, append(ports, port)
		if port.Published == 0 {
			chosen++
		}
	}
	bindings := at + ".PortBindings"
	for _, key := range slices.Sorted(maps.Keys(task.PortBindings)) {
		if port, ok := t.binding(bindings+"."+key, key, task.PortBindings[key]); ok {
			add(bindings+"."+key, port)
		}
	}
	if len(ports) > 0 {
		t.note(bindings, "published at the address of the tenant's CNCI, not at 127.0.0.1 of a node")
	}
	for i, text := range task.ExposedPorts {
		path := fmt.Sprintf("%s.ExposedPorts[%d]", at, i)
		host := strings.LastIndexByte(text, ':')
		port, ok := parseDockerPort(text[host+1:])
		if ok && host >= 0 {
			t.note(path, "ignored: the part before the colon; PortBindings sets the host port")
		}
		switch {
		case !ok:
			t.fail(path, notTaskPort, text)
		case len(ports) > cluster.MaxPorts+cluster.MaxNamedPorts: // validation refuses it
		case slices.ContainsFunc(ports, func(p cluster.PortSpec) bool { return covers(p, port) }):
		case port.Last != 0 || chosen >= cluster.MaxChosenPorts:
			t.note(path, "has no binding, and is reachable only inside the tenant's network")
		default:
			t.note(path, "has no binding, and is published at a port that ciao chooses")
			add(path, port)
		}
	}
	return ports
}

// covers reports whether all ports of inner are among those of outer.
func covers(outer, inner cluster.PortSpec) bool {
	return outer.Protocol == inner.Protocol && outer.Port <= inner.Port && inner.Port+inner.Count() <= outer.Port+outer.Count()
}

// binding translates one entry of PortBindings. Docker chooses a host port for "" and "0", and one
// of a range.
func (t *translation) binding(path, container, host string) (cluster.PortSpec, bool) {
	port, ok := parseDockerPort(container)
	if !ok {
		t.fail(path, notTaskPort, container)
		return port, false
	}
	if host == "" || host == "0" {
		return port, true
	}
	published, ok := parseDockerPort(host)
	switch {
	case !ok || strings.Contains(host, "/"):
		t.fail(path, `%q is not a host port; write a number from 1 to 65535, such as "8080", or "" for any`, host)
		return port, false
	case port.Last != 0 && published.Count() != port.Count():
		t.fail(path, "%d ports are bound to %d; use ranges of the same length", port.Count(), published.Count())
		return port, false
	case published.Count() > port.Count():
		t.note(path, "published at %d, the first port of the range", published.Port)
	}
	port.Published = published.Port
	return port, true
}
