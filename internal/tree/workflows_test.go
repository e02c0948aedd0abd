package tree_test

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestReleaseUsesTheNewestPatchOfGo(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	workflow, minor := read(".github/workflows/release.yml"), regexp.MustCompile(`(?m)^go (\d+\.\d+)`).FindStringSubmatch(read("go.mod"))[1]
	if !strings.Contains(workflow, "GO_VERSION: "+minor+".x\n") {
		t.Errorf("release.yml must set GO_VERSION to %s.x, as go.mod does", minor)
	}
	newest := regexp.MustCompile(`setup-go@.*\s+with:\s+go-version: \$\{\{ env.GO_VERSION \}\}\s+check-latest: true`).FindAllString(workflow, -1)
	if steps := strings.Count(workflow, "setup-go@"); len(newest) != steps || steps == 0 {
		t.Errorf("%d of %d setup-go steps in release.yml use GO_VERSION with check-latest", len(newest), steps)
	}
}
