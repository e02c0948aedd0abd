package config

import (
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// TestClusterFileIsDocumented compares the keys of docs/operate/cluster-file.md with those that are
// read.
func TestClusterFileIsDocumented(t *testing.T) {
	page, err := os.ReadFile("../../docs/operate/cluster-file.md")
	if err != nil {
		t.Fatal(err)
	}
	var documented []string
	for _, row := range regexp.MustCompile("(?m)^\\| `([a-z0-9_.]+)` \\|").FindAllSubmatch(page, -1) {
		documented = append(documented, string(row[1]))
	}
	read := keys("", reflect.TypeFor[Cluster]())
	slices.Sort(documented)
	slices.Sort(read)
	if diff := cmp.Diff(read, documented); diff != "" {
		t.Errorf("keys of the cluster file (-read +documented):\n%s", diff)
	}
}

// keys are the paths of a section's fields.
func keys(prefix string, section reflect.Type) (all []string) {
	for i := range section.NumField() {
		field := section.Field(i)
		name, _, _ := strings.Cut(field.Tag.Get("yaml"), ",")
		if field.Type.Kind() == reflect.Struct {
			all = append(all, keys(prefix+name+".", field.Type)...)
		} else {
			all = append(all, prefix+name)
		}
	}
	return all
}

// TestExampleOfFiles reads the example in the section "YAML files" of docs/use/workloads.md.
func TestExampleOfFiles(t *testing.T) {
	page, err := os.ReadFile("../../docs/use/workloads.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## YAML files\n")
	_, example, _ := strings.Cut(section, "```yaml\n")
	example, _, _ = strings.Cut(example, "```")
	w, err := ParseWorkload("docs/use/workloads.md", []byte(example))
	if diff := cmp.Diff(map[string]string{"LANG": "C.UTF-8", "UMASK": "022", "RELEASE": "1.10"}, w.Spec.Environment); diff != "" || err != nil {
		t.Errorf("(-want +got): %s%v", diff, err)
	}
}
