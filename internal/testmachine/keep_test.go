package main

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// People clone into /tmp, and CI jobs keep their caches there.
func TestCheckoutAndCachesAreNeeded(t *testing.T) {
	checkout, cache := t.TempDir(), t.TempDir()
	below := filepath.Join(checkout, "singlevm")
	if err := errors.Join(os.Mkdir(below, 0o755), os.WriteFile(filepath.Join(checkout, "go.mod"), nil, 0o644)); err != nil {
		t.Fatal(err)
	}
	t.Chdir(below)
	t.Setenv("GOCACHE", cache)
	t.Setenv("GOTMPDIR", cache+"/missing")
	got, err := needed("/bin/true")
	if err != nil || !slices.Contains(got, checkout) || !slices.Contains(got, cache) || slices.Contains(got, cache+"/missing") {
		t.Errorf("needed are %q, %v; want %s and %s among them, and nothing that is missing", got, err, checkout, cache)
	}
}
