package web

import (
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

func TestManyUsersOfOneTenantDoNotSlowAnother(t *testing.T) {
	var s streams
	var release func()
	for i := range MaxTenantStreams {
		release, _ = s.open(strconv.Itoa(i), "blue")
	}
	if _, err := s.open("ann", "blue"); !errors.Is(err, cluster.ErrOverQuota) {
		t.Errorf("beyond the tenant's limit: %v", err)
	}
	if _, err := s.open("ann", "green"); err != nil {
		t.Fatal(err)
	}
	const took = 20 * time.Millisecond
	if blue, green := s.pause("blue", took), s.pause("green", took); blue != longestPause || green != shortestPause {
		t.Errorf("blue pauses for %s, green for %s", blue, green)
	}
	release()
	if _, err := s.open("ann", "blue"); err != nil {
		t.Errorf("after a page was closed: %v", err)
	}
}
