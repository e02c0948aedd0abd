package singlevm

import (
	"testing"
)

func TestNumbered(t *testing.T) {
	for _, c := range []struct {
		hostname string
		number   int
		want     string
	}{{"box", 1, "box"}, {"box", 2, "box-2"}, {"Box.Example.com", 1, "Box.Example.com"}, {"Box.Example.com", 12, "Box-12.Example.com"}} {
		if got := numbered(c.hostname, c.number); got != c.want {
			t.Errorf("node %d of %s is %s", c.number, c.hostname, got)
		}
	}
}
