package tree_test

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// TestPublicPackagesAreDocumented checks that docs/use/api.md lists exactly the packages that
// `make check` compares with the releases.
func TestPublicPackagesAreDocumented(t *testing.T) {
	makefile, err := os.ReadFile("tests.mk")
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile("docs/use/api.md")
	if err != nil {
		t.Fatal(err)
	}
	variable := regexp.MustCompile(`(?m)^PUBLIC := (.+)$`).FindSubmatch(makefile)
	if variable == nil {
		t.Fatal("tests.mk does not set PUBLIC")
	}
	var public, documented []string
	for word := range strings.FieldsSeq(string(variable[1])) {
		prefix, names, _ := strings.Cut(strings.TrimSuffix(word, "}"), "{") // as in ccloudvm/{qemu,image}
		for name := range strings.SplitSeq(names, ",") {
			public = append(public, prefix+name)
		}
	}
	_, section, _ := strings.Cut(string(page), "\n## Go packages\n")
	for _, row := range regexp.MustCompile("(?m)^\\| `([^`]+)` \\|").FindAllStringSubmatch(section, -1) {
		documented = append(documented, row[1])
	}
	slices.Sort(public)
	slices.Sort(documented)
	if diff := cmp.Diff(public, documented); diff != "" {
		t.Errorf("public packages (-tests.mk +docs/use/api.md):\n%s", diff)
	}
}
