package nouns

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

func TestAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for ago, want := range map[time.Duration]string{
			-time.Hour: "0s", 0: "0s", 119 * time.Second: "119s", 2 * time.Minute: "2m", 119 * time.Minute: "119m", 2 * time.Hour: "2h",
			47 * time.Hour: "47h", 48 * time.Hour: "2d", 1000 * time.Hour: "41d",
		} {
			if got := Age(time.Now().Add(-ago)); got != want {
				t.Errorf("%v ago is %s, want %s", ago, got, want)
			}
		}
		if got := Age(time.Time{}); got != "" {
			t.Errorf("never is %s", got)
		}
	})
}

func TestRefusals(t *testing.T) {
	words := []cluster.Refusal{{Node: "n1", Reason: "no room"}, {Node: "n2", Reason: "no image"}}
	if got, want := Refusals(words), "node n1: no room; node n2: no image"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := Refusals(nil); got != "" {
		t.Errorf("without refusals is shown %q", got)
	}
}

func TestQuoted(t *testing.T) {
	for want, words := range map[string][]string{
		"":                       nil,
		"sleep 60":               {"sleep", "60"},
		`sh -c "echo $A; ls" ""`: {"sh", "-c", "echo $A; ls", ""},
	} {
		if got := Quoted(words); got != want {
			t.Errorf("%q is shown as %s, want %s", words, got, want)
		}
	}
}

func TestByName(t *testing.T) {
	want := strings.Fields("a a-1 a-2 a-10 a10b b-9 b-100")
	names := slices.Sorted(slices.Values(want))
	slices.SortStableFunc(names, ByName(func(name string) string { return name }))
	if !slices.Equal(names, want) {
		t.Errorf("order %v, want %v", names, want)
	}
}

func TestLogin(t *testing.T) {
	for want, e := range map[string]*api.Endpoint{
		"":                                nil,
		"ssh -p 33002 ciao@198.51.100.60": {Host: "198.51.100.60", Port: 33002, User: "ciao"},
		"ssh -p 33002 USER@198.51.100.60": {Host: "198.51.100.60", Port: 33002},
	} {
		if got := SSHCommand(e); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestPorts(t *testing.T) {
	reached := []api.PublishedPort{{Host: "198.51.100.60", Published: 16008, Port: 80, Protocol: "tcp"}, {Host: "198.51.100.17", Published: 53, Port: 5353, Protocol: "udp"}}
	if got := PublishedPorts(reached); got != "198.51.100.60:16008->80/tcp,198.51.100.17:53->5353/udp" {
		t.Errorf("reached: %q", got)
	}
	recipe := []api.PortSpec{{Port: 80, Protocol: "tcp", Address: "cnci"}, {Port: 8080, Protocol: "tcp", Address: "external-ip", Published: 80}}
	if got := PortSpecs(recipe); got != "cnci:*->80/tcp,external-ip:80->8080/tcp" {
		t.Errorf("published: %q", got)
	}
	var many []api.PublishedPort
	for port := range 100 {
		many = append(many, api.PublishedPort{Host: "fd00::1", Published: 9000 + port, Port: 8000 + port, Protocol: "tcp"})
	}
	if got := PublishedPorts(append(many, many[7])); got != "[fd00::1]:9000-9099->8000-8099/tcp,[fd00::1]:9007->8007/tcp" {
		t.Errorf("a range is reached: %q", got)
	}
	if got := PortSpecs([]api.PortSpec{{Port: 8000, Last: 8099, Protocol: "tcp", Address: "cnci", Published: 9000}}); got != "cnci:9000-9099->8000-8099/tcp" {
		t.Errorf("a range is published: %q", got)
	}
	if got := PublishedPorts(nil) + PortSpecs(nil); got != "" {
		t.Errorf("none: %q", got)
	}
}

func TestPathOfATrace(t *testing.T) {
	at := func(us int) time.Time { return time.Unix(1000, 0).Add(time.Duration(us) * time.Microsecond) }
	trace := api.Trace{Hops: []api.TraceHop{
		{Name: "controller", Received: at(0), Sent: at(12)}, {Name: "scheduler", Received: at(97), Sent: at(127)}, {Name: "node-1", Received: at(1217)},
	}}
	if got, want := TracePath(trace), "controller 12µs → 85µs → scheduler 30µs → 1.09ms → node-1"; got != want {
		t.Errorf("way is %q, want %q", got, want)
	}
}
