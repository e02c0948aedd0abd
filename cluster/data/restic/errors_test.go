package restic

import (
	"testing"

	"github.com/ciaocloud/ciao/cluster/data/restic/address"
	"github.com/ciaocloud/ciao/cluster/data/sandbox"
)

func TestExcerptHidesThePortOfTheProxy(t *testing.T) {
	for host, want := range map[string]string{"127.0.0.1": "dial 127.0.0.1:9000", "s3.example.com": "dial the node's proxy"} {
		r := &Repository{address: address.Address{Host: host, Port: 9000}}
		if got := r.excerpt("dial " + sandbox.Loopback); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
