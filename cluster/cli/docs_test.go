package cli

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

const manual = "../../docs/use/"

func readManual(t *testing.T, page string) string {
	t.Helper()
	data, err := os.ReadFile(manual + page)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

// TestDocumentedQuotas checks that the manual explains every quota and no others.
func TestDocumentedQuotas(t *testing.T) {
	_, section, found := strings.Cut(readManual(t, "limits.md"), "\n## Quotas\n")
	section, _, closed := strings.Cut(section, "\n## ")
	if !found || !closed {
		t.Fatal("limits.md has no section Quotas")
	}
	var documented []string
	for line := range strings.Lines(section) {
		if names, _, _ := strings.Cut(strings.TrimPrefix(line, "| "), " | "); strings.HasPrefix(line, "| `") {
			documented = append(documented, strings.Split(strings.Trim(names, "`"), "`, `")...)
		}
	}
	slices.Sort(documented)
	if diff := cmp.Diff(slices.Sorted(slices.Values(quotaNames)), documented); diff != "" {
		t.Errorf("quotas (-there are +documented): %s", diff)
	}
}
