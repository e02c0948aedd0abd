package cluster

import (
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestPorts(t *testing.T) {
	tests := map[string]struct {
		ports []PortSpec
		want  string // a part of what is said; empty: nothing
	}{
		"one":                       {[]PortSpec{{Port: 80}}, ""},
		"both protocols":            {[]PortSpec{{Port: 53}, {Port: 53, Protocol: UDP}}, ""},
		"a number of its own":       {[]PortSpec{{Port: 80, Published: 8080}}, ""},
		"the last that is named":    {[]PortSpec{{Port: 80, Published: 65535}}, ""},
		"external IP":               {[]PortSpec{{Port: 8080, Published: 80, Address: AtExternalIP}, {Port: 8080, Published: 443, Address: AtExternalIP}}, ""},
		"both addresses":            {[]PortSpec{{Port: 80}, {Port: 80, Address: AtExternalIP}}, ""},
		"no port":                   {[]PortSpec{{}}, "ports[0].port: must be from 1 to 65535"},
		"a port beyond":             {[]PortSpec{{Port: 65536}}, "ports[0].port: must be from 1 to 65535"},
		"a protocol beyond":         {[]PortSpec{{Port: 1, Protocol: "sctp"}}, `ports[0].protocol: "sctp" is not a supported protocol`},
		"an address beyond":         {[]PortSpec{{Port: 1, Address: "host"}}, `ports[0].address: "host" cannot publish ports`},
		"a number above":            {[]PortSpec{{Port: 1, Published: 65536}}, "ports[0].published: must be from 1 to 65535 on the CNCI"},
		"a number below":            {[]PortSpec{{Port: 1, Published: -1}}, "ports[0].published: must be from 1 to 65535 on the CNCI"},
		"a number beyond":           {[]PortSpec{{Port: 1, Published: 65536, Address: AtExternalIP}}, "ports[0].published: must be from 1 to 65535"},
		"the lease's":               {[]PortSpec{{Port: 1, Published: 68, Protocol: UDP}}, "68/udp is reserved for the CNCI"},
		"not the lease's":           {[]PortSpec{{Port: 1, Published: 68}}, ""},
		"twice":                     {[]PortSpec{{Port: 80}, {Port: 80}}, "ports[1].published: this port is already published"},
		"one number for two":        {[]PortSpec{{Port: 80, Published: 80}, {Port: 81, Published: 80}}, "ports[1].published: this port is already published"},
		"one number, by default":    {[]PortSpec{{Port: 80, Published: 81, Address: AtExternalIP}, {Port: 81, Address: AtExternalIP}}, "ports[1].published: this port is already published"},
		"as many as can be chosen":  {[]PortSpec{{Port: 1}, {Port: 2}, {Port: 3}, {Port: 4}, {Port: 5, Published: 5}}, ""},
		"more than can be chosen":   {[]PortSpec{{Port: 1}, {Port: 2}, {Port: 3}, {Port: 4}, {Port: 5}}, "ports: at most 4 on the CNCI may omit published"},
		"a hundred":                 {many(100, AtCNCI), ""},
		"more than a workload's":    {many(MaxNamedPorts+1, AtCNCI), "ports: must be at most 256 on the CNCI, and there are 257; an external IP forwards all"},
		"of external IPs":           {many(MaxPorts, AtExternalIP), ""},
		"too many of external IPs":  {many(MaxPorts+1, AtExternalIP), "ports: must be at most 8, not counting fixed ports"},
		"a range":                   {[]PortSpec{{Port: 8000, Last: 8099}, {Port: 8000, Last: 8099, Protocol: UDP}}, ""},
		"a range elsewhere":         {[]PortSpec{{Port: 60000, Last: 60099, Published: 8000}, {Port: 1, Published: 8100}}, ""},
		"a range of one":            {[]PortSpec{{Port: 8000, Last: 8000}}, ""},
		"a range backwards":         {[]PortSpec{{Port: 8099, Last: 8000}}, "ports[0].last: must be from port to 65535"},
		"a range beyond":            {[]PortSpec{{Port: 65000, Last: 65536, Published: 1}}, "ports[0].last: must be from port to 65535"},
		"a long range":              {[]PortSpec{{Port: 8000, Last: 8256}}, "ports: must be at most 256 on the CNCI, and there are 257"},
		"a range that ends above":   {[]PortSpec{{Port: 1, Last: 9, Published: 65530}}, "ports[0].published: must be from 1 to 65535 on the CNCI"},
		"ranges that meet":          {[]PortSpec{{Port: 1, Last: 9}, {Port: 100, Last: 102, Published: 9}}, "ports[1].published: this port is already published"},
		"a range over the lease's":  {[]PortSpec{{Port: 60, Last: 70, Protocol: UDP}}, "68/udp is reserved for the CNCI"},
		"a range of an external IP": {[]PortSpec{{Port: 1, Last: 9, Address: AtExternalIP}}, "ports[0].port: ranges are for the CNCI; an external IP forwards all"},
	}
	for name, test := range tests {
		for _, spec := range []WorkloadSpec{{Kind: KindContainer, Image: "x"}, {Kind: KindProcess, Command: []string{"x"}}, {Kind: KindVM, Image: "x"}} {
			spec.Ports = test.ports
			err := spec.WithDefaults().Validate()
			if (err == nil) != (test.want == "") || err != nil && !strings.Contains(err.Error(), test.want) {
				t.Errorf("%s of a %s: %v, want %q", name, spec.Kind, err, test.want)
			}
		}
	}
}

func many(n int, address PortAddress) (ports []PortSpec) {
	for port := range n {
		ports = append(ports, PortSpec{Port: port + 1, Published: port + 1, Address: address})
	}
	return ports
}

func TestDefaultsOfPorts(t *testing.T) {
	given := []PortSpec{{Port: 80}, {Port: 53, Protocol: UDP, Address: AtExternalIP}}
	before := slices.Clone(given)
	got := WorkloadSpec{Kind: KindContainer, Image: "a", Ports: given}.WithDefaults()
	want := []PortSpec{{Port: 80, Protocol: TCP, Address: AtCNCI}, {Port: 53, Protocol: UDP, Address: AtExternalIP, Published: 53}}
	if diff := cmp.Diff(want, got.Ports); diff != "" {
		t.Error("(-want +got):", diff)
	}
	if diff := cmp.Diff(got, got.WithDefaults()); diff != "" {
		t.Error("twice is not once:", diff)
	}
	if diff := cmp.Diff(before, given); diff != "" {
		t.Error("the caller's list was changed:", diff)
	}
}
