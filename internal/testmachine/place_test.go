package main

import (
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/gofrs/flock"

	"github.com/ciaocloud/ciao/internal/require"
)

// TestConcurrentPlaces checks that machines that start at the same time do not remove each other as
// leftovers.
func TestConcurrentPlaces(t *testing.T) {
	require.Root(t)
	var all sync.WaitGroup
	for range 32 {
		all.Go(func() {
			p, err := newPlace()
			if err != nil {
				t.Error(err)
				return
			}
			if free, err := flock.New(filepath.Join(p.dir, "lock")).TryLock(); free || err != nil {
				t.Errorf("%s is not locked: %v", p.dir, err)
			}
			if err := p.remove(); err != nil {
				t.Error(err)
			}
			if _, err := os.Stat(p.dir); !os.IsNotExist(err) {
				t.Errorf("%s is left: %v", p.dir, err)
			}
		})
	}
	all.Wait()
}
