package version

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/mod/semver"

	"github.com/ciaocloud/ciao/internal/require"
)

// TestBuildsAgree takes a repository through a release. At each step, the Makefile's script must
// print what a program reports when Go recorded the version, and the versions must ascend.
func TestBuildsAgree(t *testing.T) {
	require.Command(t, "git")
	repository := t.TempDir()
	require.NoError(t, os.CopyFS(filepath.Join(repository, "internal/version"), os.DirFS(".")))
	attributes, err := os.ReadFile("../../.gitattributes")
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(repository, ".gitattributes"), attributes, 0o644))
	shell := func(script string) string {
		command := exec.CommandContext(t.Context(), "bash", "-ec", script)
		command.Dir, command.Stderr = repository, t.Output()
		command.Env = append(os.Environ(), "GIT_CONFIG_GLOBAL=/dev/null", "TZ=Asia/Tokyo", "EMAIL=test@localhost", "GIT_AUTHOR_NAME=test", "GIT_COMMITTER_NAME=test")
		said, err := command.Output()
		require.NoError(t, err)
		return strings.TrimSpace(string(said))
	}
	const (
		commit = "git add . && GIT_COMMITTER_DATE=2027-01-04T$at+0000 git commit -q --allow-empty -m change"
		edit   = "echo >>.gitattributes"
	)
	previous := "0.5.0"
	for _, step := range []struct{ name, do, recorded, want string }{
		{"no history", "", "(devel)", next + "-dev"},
		{"no tags", "git init -q; at=09:00:00; " + commit, "v0.0.0-20270104090000-HASH", next + "-dev.20270104090000+HASH"},
		{"an older tag", "git tag v0.5.0; at=12:15:00; " + commit, "v0.5.1-0.20270104121500-HASH", next + "-dev.20270104121500+HASH"},
		{"an edit", edit, "v0.5.1-0.20270104121500-HASH+dirty", next + "-dev.20270104121500+HASH.dirty"},
		{"a candidate", "at=13:00:00; " + commit + "; git tag vendor; git tag v" + next + "-rc.1", "v" + next + "-rc.1", next + "-rc.1"},
		{"the release", "git tag -am release v" + next, "v" + next, next},
		{"an edited release", edit, "v" + next + "+dirty", next + "+dirty"},
	} {
		shell(step.do)
		hash := shell("git rev-parse -q --verify HEAD 2>/dev/null || echo 000000000000")
		want := strings.ReplaceAll(step.want, "HASH", hash[:8])
		printed, reported := shell("internal/version/print"), fromModule(strings.ReplaceAll(step.recorded, "HASH", hash[:12]))
		if printed != want || reported != want {
			t.Errorf("%s: the script prints %s and a program reports %s, want %s", step.name, printed, reported, want)
		}
		if step.do != "" && step.do != edit {
			if archived := shell("mkdir source; git archive HEAD | tar -xC source; source/internal/version/print; rm -r source"); archived != want {
				t.Errorf("%s: a source archive inside a repository has the version %s, want %s", step.name, archived, want)
			}
		}
		if semver.Compare("v"+previous, "v"+want) > 0 {
			t.Errorf("%s sorts before %s", want, previous)
		}
		if _, err := exec.LookPath("dpkg"); err == nil {
			shell("dpkg --compare-versions " + strings.ReplaceAll(previous+" lt "+want, "-", "~"))
		}
		previous = want
	}
}

// TestNextIsUnreleased keeps builds after a release from sorting before it.
func TestNextIsUnreleased(t *testing.T) {
	later, err := exec.CommandContext(t.Context(), "git", "rev-list", "-1", "v"+next+"..HEAD").Output()
	if err == nil && len(later) > 0 {
		t.Errorf("%s has been released: raise next in version.go, and add its heading to CHANGELOG.md", next)
	}
	changelog, err := os.ReadFile("../../CHANGELOG.md")
	require.NoError(t, err)
	if !strings.Contains(string(changelog), "\n## "+next+"\n") {
		t.Errorf("CHANGELOG.md has no heading for %s", next)
	}
}
