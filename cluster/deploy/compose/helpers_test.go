package compose

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
)

// files are the files of a test, by their paths from the project's directory, shop. A path that
// ends with / is a directory.
type files map[string]string

func (f files) write(t *testing.T) Options {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "shop")
	for name, content := range f {
		path := filepath.Join(dir, name)
		err := os.MkdirAll(filepath.Dir(path), 0o755)
		if strings.HasSuffix(name, "/") {
			err = errors.Join(err, os.MkdirAll(path, 0o755))
		} else {
			err = errors.Join(err, os.WriteFile(path, []byte(content), 0o644))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return Options{WorkingDir: dir}
}

func load(t *testing.T, options Options) *Project {
	t.Helper()
	project, err := Load(t.Context(), options)
	if err != nil {
		t.Fatal(err)
	}
	return project
}

// specOf returns the workload of a service by its Compose name.
func specOf(t *testing.T, p *Project, name string) cluster.WorkloadSpec {
	t.Helper()
	for n, s := range p.Files.Services {
		if s.Aliases[0] == name {
			return p.Files.Workloads[n].Spec
		}
	}
	t.Fatalf("there is no service %s", name)
	return cluster.WorkloadSpec{}
}

// refusalOf returns the lines of a project's refusal.
func refusalOf(t *testing.T, options Options) (lines []string) {
	t.Helper()
	_, err := Load(t.Context(), options)
	refusal, ok := errors.AsType[Refusal](err)
	if !ok || !errors.Is(err, cluster.ErrInvalid) {
		t.Fatalf("got %v, want a refusal", err)
	}
	for _, problem := range refusal {
		lines = append(lines, filepath.ToSlash(problem.String()))
	}
	return lines
}

// wantLines compares lines with patterns, each the start of its line, in which … is any text.
func wantLines(t *testing.T, got []string, want ...string) {
	t.Helper()
	same := len(got) == len(want)
	for n := 0; same && n < len(want); n++ {
		parts := strings.Split(want[n], "…")
		rest, ok := strings.CutPrefix(got[n], parts[0])
		for _, part := range parts[1:] {
			if ok {
				_, rest, ok = strings.Cut(rest, part)
			}
		}
		same = ok
	}
	if !same {
		t.Errorf("got:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}
