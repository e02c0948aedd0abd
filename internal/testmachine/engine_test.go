package main

import "testing"

func TestOnlyTheChosenEngineIsAccepted(t *testing.T) {
	const (
		graph28      = `{"ServerVersion": "28.5.2+dfsg4", "DriverStatus": [["Backing Filesystem", "extfs"]]}`
		containerd28 = `{"ServerVersion": "28.5.2", "DriverStatus": [["driver-type", "io.containerd.snapshotter.v1"]]}`
	)
	for _, c := range []struct {
		variable, info string
		accepted       bool
	}{
		{"", graph28, true},
		{"28/graph", graph28, true},
		{"28/containerd", containerd28, true},
		{"28/containerd", graph28, false},
		{"28/graph", containerd28, false},
		{"29/graph", graph28, false},
		{"2/graph", graph28, false},
		{"28", graph28, false},
		{"/graph", graph28, false},
	} {
		choice, err := parseEngine(c.variable)
		if err == nil {
			err = choice.check([]byte(c.info))
		}
		if (err == nil) != c.accepted {
			t.Errorf("%q with %s: %v", c.variable, c.info, err)
		}
	}
}
