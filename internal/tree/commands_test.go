package tree_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// TestCommandReference checks that docs/reference has the programs' current commands and flags. It
// runs the generator, so that the other tests of this package need not link the programs.
func TestCommandReference(t *testing.T) {
	const committed = "docs/reference"
	generated := t.TempDir()
	if *update {
		generated = committed
	}
	if out, err := exec.CommandContext(t.Context(), "go", "run", "./internal/manual", "commands", generated).CombinedOutput(); err != nil {
		t.Fatalf("go run ./internal/manual: %v\n%s", err, out)
	}
	pages, err := os.ReadDir(generated)
	if err != nil || len(pages) == 0 {
		t.Fatalf("found no pages: %v", err)
	}
	for _, page := range pages {
		want, err := os.ReadFile(filepath.Join(generated, page.Name()))
		if err != nil {
			t.Fatal(err)
		}
		have, _ := os.ReadFile(filepath.Join(committed, page.Name())) // a missing page is stale
		if diff := cmp.Diff(string(want), string(have)); diff != "" {
			t.Errorf("%s/%s is stale: run `go test ./internal/tree -run %s -update` (-code +document):\n%s", committed, page.Name(), t.Name(), diff)
		}
	}
}
