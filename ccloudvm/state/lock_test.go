package state

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/internal/require"
)

func TestLock(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lock")
	first, err := Acquire(path, "ccloudvm create (process 1)")
	require.NoError(t, err)
	if _, err := Acquire(path, ""); !errors.Is(err, errLocked) || !strings.Contains(err.Error(), "ccloudvm create (process 1)") {
		t.Errorf("a second holder got %v", err)
	}
	if !Held(path) {
		t.Error("the lock does not look held")
	}
	first.ReleaseAndRemove()
	if Held(path) {
		t.Error("the removed lock looks held")
	}
	second, err := Await(t.Context(), path, "", time.Second)
	require.NoError(t, err)
	defer second.Release()
	if !Held(path) {
		t.Error("the lock made anew does not look held")
	}
}
