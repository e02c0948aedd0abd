package tree_test

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/ciaocloud/ciao"

// rule is a row of the table in docs/develop/imports.md.
type rule struct {
	packages, imports, except []string
}

// TestImportsGoDownOnly checks that packages import only what the table in
// docs/develop/imports.md allows. Like a cmd folder, internal/manual links whole programs.
func TestImportsGoDownOnly(t *testing.T) {
	rules := importRules(t)
	for _, line := range goList(t, `{{.ImportPath}} {{join .Imports " "}}`, "./...") {
		fields := strings.Fields(line)
		importer := local(fields[0])
		if importer == "" || testSupport(importer) || strings.Contains(importer, "/cmd/") || importer == "internal/manual" {
			continue
		}
		rule, found := ruleFor(rules, importer)
		if !found {
			t.Errorf("docs/develop/imports.md has no row for %s: add one", importer)
			continue
		}
		for _, path := range fields[1:] {
			if imported := local(path); imported != "" && !rule.allows(importer, imported) {
				t.Errorf("%s imports %s, which docs/develop/imports.md does not allow", importer, imported)
			}
		}
	}
}

// TestProgramsStayLight checks which packages the programs link.
func TestProgramsStayLight(t *testing.T) {
	for program, bans := range map[string][]string{
		"./ccloudvm/cmd/ccloudvm": {"go.etcd.io/", "github.com/docker/docker/", "google.golang.org/grpc", module + "/cluster"},
		"./singlevm/cmd/singlevm": {module + "/cluster/controller/state"},
		"./cluster/cli":           {module + "/cluster/controller/state"},
		"./bat/cmd/bat":           {"go.etcd.io/", "github.com/docker/docker/", "google.golang.org/grpc"},
	} {
		for _, path := range goList(t, "{{.ImportPath}}", "-deps", program) {
			for _, ban := range bans {
				if strings.HasPrefix(path, ban) {
					t.Errorf("%s links %s, which it must not", program, path)
				}
			}
		}
	}
}

// TestClientHasNoDaemons checks the client's imports on each system, without compiling it.
func TestClientHasNoDaemons(t *testing.T) {
	banned := regexp.MustCompile(`go\.etcd\.io/|/docker/|/moby/|/grpc|netlink|/cluster/(daemon|install|simulation)$`)
	parsers := regexp.MustCompile(`/docker/(go-connections/nat|go-units)$|/moby/(patternmatcher|sys/mountinfo)`) // of ports, sizes, .dockerignore and mounts
	for _, system := range []string{"darwin", "windows", "linux"} {
		t.Setenv("GOOS", system)
		for _, path := range goList(t, "{{.ImportPath}}", "-tags=clientonly", "-deps", "./cluster/cmd/ciao") {
			if banned.MatchString(path) && !parsers.MatchString(path) {
				t.Errorf("the client for %s links %s: see cluster/cli/host", system, path)
				break
			}
		}
	}
}

var tableRow = regexp.MustCompile("(?m)^\\| (`[^|]+)\\|([^|]*)\\|([^|]*)\\|$")

func importRules(t *testing.T) (rules []rule) {
	t.Helper()
	page, err := os.ReadFile("docs/develop/imports.md")
	if err != nil {
		t.Fatal(err)
	}
	patterns := func(cell string) []string { return strings.Fields(strings.ReplaceAll(cell, "`", "")) }
	for _, cells := range tableRow.FindAllStringSubmatch(string(page), -1) {
		rules = append(rules, rule{patterns(cells[1]), patterns(cells[2]), patterns(cells[3])})
	}
	return rules
}

// ruleFor finds the row with the longest pattern that matches a package.
func ruleFor(rules []rule, path string) (best rule, found bool) {
	longest := 0
	for _, r := range rules {
		for _, pattern := range r.packages {
			if length := len(strings.TrimSuffix(pattern, "/…")); matches(pattern, path) && length > longest {
				best, longest = r, length
			}
		}
	}
	return best, longest > 0
}

func (r rule) allows(importer, imported string) bool {
	allowed := append([]string{"internal/…", "templates"}, r.imports...)
	if matches("cluster/…", importer) {
		allowed = append(allowed, "cluster", "cluster/internal/…")
	}
	covers := func(pattern string) bool { return matches(pattern, imported) }
	return slices.ContainsFunc(allowed, covers) && !slices.ContainsFunc(r.except, covers)
}

func matches(pattern, path string) bool {
	folder, below := strings.CutSuffix(pattern, "/…")
	return path == folder || below && strings.HasPrefix(path, folder+"/")
}

// testSupport packages serve the tests of others and may know what those know.
func testSupport(path string) bool {
	last := path[strings.LastIndex(path, "/")+1:]
	return strings.HasSuffix(last, "test") || path == "internal/require"
}

// local is a package of this module without the module's name, or empty.
func local(path string) string {
	rest, found := strings.CutPrefix(path, module+"/")
	if !found {
		return ""
	}
	return rest
}

func goList(t *testing.T, format string, arguments ...string) []string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "go", append([]string{"list", "-f", format}, arguments...)...).Output()
	if err != nil {
		t.Fatalf("go list %v: %v", arguments, err)
	}
	return strings.Split(strings.TrimSpace(string(out)), "\n")
}
