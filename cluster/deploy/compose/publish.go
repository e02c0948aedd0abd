package compose

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/ciaocloud/ciao/cluster"
)

// ParsePorts translates the values of `compose run --publish`, which have the short syntax of the
// key ports. It refuses a host address, because the cluster cannot limit a port to one.
func ParsePorts(values []string) (ports []cluster.PortSpec, err error) {
	for _, value := range values {
		if ports, err = appendPorts(ports, value); err != nil {
			return nil, Refusal{{Key: fmt.Sprintf("--publish %.60q", value), Text: err.Error()}}
		}
	}
	return ports, nil
}

func appendPorts(ports []cluster.PortSpec, value string) ([]cluster.PortSpec, error) {
	var parsed []types.ServicePortConfig
	err := library(func() (err error) {
		parsed, err = types.ParsePortConfig(value)
		return err
	})
	if err != nil || len(parsed) == 0 || portWithEmptyAddress.MatchString(value) {
		return nil, errPortSyntax
	}
	// compose-go splits a range into its ports, and sorts them as text.
	slices.SortFunc(parsed, func(a, b types.ServicePortConfig) int { return cmp.Compare(a.Target, b.Target) })
	for _, p := range parsed {
		host, badHost := hostAddress(p)
		published, err := publishedNumber(p)
		port := cluster.PortSpec{Port: int(p.Target), Protocol: portProtocol(p), Address: cluster.AtCNCI, Published: published}
		switch last := len(ports) - 1; {
		case err != nil || badHost != nil || port.Port == 0 || port.Protocol != cluster.TCP && port.Protocol != cluster.UDP:
			return nil, errPortSyntax
		case !host.IsUnspecified():
			return nil, fmt.Errorf("ports are published at the tenant's CNCI, not at %s; remove the address, "+
				"or keep the port private with `ciao compose run -d` and `ciao port-forward INSTANCE %d`", host, port.Port)
		case last >= 0 && continues(ports[last], port):
			ports[last].Last = port.Port
		case len(ports) > cluster.MaxPorts+cluster.MaxNamedPorts:
			return nil, errors.New("these are too many ports; narrow the range")
		case !slices.Contains(ports, port): // one port may be listed for IPv4 and for IPv6
			ports = append(ports, port)
		}
	}
	return ports, nil
}

var errPortSyntax = errors.New("write [PUBLISHED:]PORT[/udp] with numbers from 1 to 65535, such as 8080:80; to name the project, put -p before run")

// publishedNumber returns 0 if the cluster chooses the number. If one container port is mapped to a
// range, Docker takes the first free number.
func publishedNumber(p types.ServicePortConfig) (int, error) {
	first, _, _ := strings.Cut(p.Published, "-")
	return strconv.Atoi(cmp.Or(first, "0"))
}

func hostAddress(p types.ServicePortConfig) (netip.Addr, error) {
	host, err := netip.ParseAddr(cmp.Or(strings.Trim(p.HostIP, "[]"), "0.0.0.0"))
	return host.Unmap(), err
}

func portProtocol(p types.ServicePortConfig) cluster.Protocol {
	return cluster.Protocol(strings.ToLower(cmp.Or(p.Protocol, "tcp")))
}
