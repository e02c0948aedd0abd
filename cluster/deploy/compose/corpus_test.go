package compose

import (
	"encoding/json"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/ciaocloud/ciao/internal/require"
)

var (
	projects      = flag.String("projects", "", "directory with a Compose project in each subdirectory")
	dockerCompose = flag.String("docker-compose", "docker-compose", "the program to compare with")
)

// TestProjects counts the projects that translate unedited, logs why the others do not, and
// compares commands and environments with those of docker-compose config.
func TestProjects(t *testing.T) {
	if *projects == "" {
		require.NotApplicable(t, "it needs -projects")
	}
	paths, _ := filepath.Glob(filepath.Join(*projects, "*", "*compose.y*ml"))
	environ := []string{"HOME=" + os.Getenv("HOME")}
	translated, compared := 0, 0
	for _, path := range paths {
		dir := filepath.Dir(path)
		project, err := Load(t.Context(), Options{WorkingDir: dir, Environ: environ})
		if err != nil {
			t.Logf("%s is refused: %v", filepath.Base(dir), err)
			continue
		}
		t.Logf("%s translates\n%s", filepath.Base(dir), strings.Join(project.Notes, "\n"))
		translated++
		command := exec.CommandContext(t.Context(), *dockerCompose, "config", "--format", "json")
		command.Dir, command.Env = dir, environ
		printed, err := command.Output()
		type process struct {
			Command, Entrypoint []string
			Environment         map[string]*string
		}
		var theirs struct{ Services map[string]process }
		// It doubles each $, so that its output can be read again.
		if err != nil || json.Unmarshal([]byte(strings.ReplaceAll(string(printed), "$$", "$")), &theirs) != nil {
			t.Errorf("%s: %s: %v", dir, *dockerCompose, err)
		}
		if len(theirs.Services) != len(project.Files.Services) {
			t.Errorf("%s has %d services, want %d", dir, len(project.Files.Services), len(theirs.Services))
		}
		for name, want := range theirs.Services {
			spec := specOf(t, project, name)
			got := process{spec.Command, spec.Entrypoint, map[string]*string{}}
			if want.Entrypoint != nil && len(want.Entrypoint) == 0 {
				want.Entrypoint = []string{""} // our spelling of none
			}
			for variable, value := range spec.Environment {
				got.Environment[variable] = &value
			}
			for _, variable := range spec.UnsetEnvironment {
				got.Environment[variable] = nil
			}
			if want.Environment == nil {
				want.Environment = map[string]*string{}
			}
			if diff := cmp.Diff(want, got, cmp.FilterValues(func(a, b []string) bool { return true }, cmpopts.EquateEmpty())); diff != "" {
				t.Errorf("%s: %s (-Docker +ours):\n%s", dir, name, diff)
			}
			compared++
		}
	}
	t.Logf("%d of %d projects translate; %d services were compared", translated, len(paths), compared)
	if translated == 0 {
		t.Error("no project translates")
	}
}
