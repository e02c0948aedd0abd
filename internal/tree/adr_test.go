package tree_test

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

var (
	indexRow   = regexp.MustCompile(`(?m)^\| \[\d+\. .+\]\((.+)\) \| (.+) \|$`)
	superseded = regexp.MustCompile(`(?m)^\**Superseded\b`)
)

// TestADRIndex checks that the index lists every ADR once, with the status that the ADR has.
func TestADRIndex(t *testing.T) {
	const file = "docs/adr/README.md"
	index, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	listed := make(map[string][]string)
	for _, row := range indexRow.FindAllStringSubmatch(string(index), -1) {
		listed[row[1]] = append(listed[row[1]], row[2])
	}
	records, err := filepath.Glob("docs/adr/[0-9]*.md")
	if err != nil || len(records) == 0 {
		t.Fatalf("found no ADRs: %v", err)
	}
	for _, record := range records {
		text, err := os.ReadFile(record)
		if err != nil {
			t.Fatal(err)
		}
		want := "accepted"
		if superseded.Match(text) {
			want = "superseded"
		}
		name := filepath.Base(record)
		if got := listed[name]; len(got) != 1 || got[0] != want {
			t.Errorf("%s must list %s once, with the status %s; it has %q", file, name, want, got)
		}
	}
}
