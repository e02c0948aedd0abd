package exit

import (
	"os"
	"regexp"
	"slices"
	"strconv"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// TestDocumentedExitCodes checks that the documented exit codes are those of the code.
func TestDocumentedExitCodes(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/use/cli.md")
	require.NoError(t, err)
	codes := []int{0, 1, terminal.ExitUsage}
	for _, class := range classes {
		codes = append(codes, class.code)
	}
	slices.Sort(codes)
	var documented []int
	for _, row := range regexp.MustCompile(`(?m)^\| (\d+) \|`).FindAllStringSubmatch(string(page), -1) {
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
