package compose

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
)

func TestParsePorts(t *testing.T) {
	for values, want := range map[string]string{
		"8080:80":                      "[{80 tcp cnci 8080 0}]",
		"80":                           "[{80 tcp cnci 0 0}]",
		"53:53/UDP 53:53":              "[{53 udp cnci 53 0} {53 tcp cnci 53 0}]",
		"0.0.0.0:8080:80 [::]:8080:80": "[{80 tcp cnci 8080 0}]",
		"8098-8102:98-102":             "[{98 tcp cnci 8098 102}]",
		"8000-8010:80":                 "[{80 tcp cnci 8000 0}]",
	} {
		if ports, err := ParsePorts(strings.Fields(values)); err != nil || fmt.Sprint(ports) != want {
			t.Errorf("%s: %v, %v; want %s", values, ports, err, want)
		}
	}
	const syntax = "such as 8080:80"
	for value, want := range map[string]string{
		"": syntax, "0": syntax, "80:": syntax, ":8080:80": syntax, "80000": syntax, "web:80": syntax, "80/sctp": syntax, "1-3:1-2": syntax,
		"127.0.0.1:8080:80": "port-forward INSTANCE 80",
		"[::1]:8080:80":     "port-forward INSTANCE 80",
		"192.0.2.1:8080:80": "remove the address",
		"1-65535":           "narrow the range",
	} {
		if _, err := ParsePorts([]string{value}); !errors.Is(err, cluster.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v; want %q", value, err, want)
		}
	}
}
