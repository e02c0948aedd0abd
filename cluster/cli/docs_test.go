package cli

import (
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/internal/terminal"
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

// TestDocumentedExitCodes checks that the documented exit codes are those of the code.
func TestDocumentedExitCodes(t *testing.T) {
	codes := []int{0, 1, terminal.ExitUsage}
	for _, class := range exitCodes {
		codes = append(codes, class.code)
	}
	slices.Sort(codes)
	var documented []int
	for _, row := range regexp.MustCompile(`(?m)^\| (\d+) \|`).FindAllStringSubmatch(readManual(t, "cli.md"), -1) {
		code, err := strconv.Atoi(row[1])
		if err != nil {
			t.Fatal(err)
		}
		documented = append(documented, code)
	}
	if diff := cmp.Diff(slices.Compact(codes), documented); diff != "" {
		t.Errorf("(-code +document): %s", diff)
	}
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
