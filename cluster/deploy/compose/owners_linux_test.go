package compose

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestOwnersOfMountedPaths(t *testing.T) {
	require.Root(t)
	for name, c := range map[string]struct {
		path           string
		mode           fs.FileMode
		project, owner int
		user, want     string
	}{
		"key of another user":            {"key", 0o600, 0, 999, "", "upload"},
		"key of another, with a user":    {"key", 0o640, 1000, 999, "999", "upload"},
		"key of the checkout":            {"key", 0o600, 999, 999, "", "upload"},
		"key of the checkout, with user": {"key", 0o600, 1000, 1000, "70", "file 0600"},
		"key of root":                    {"key", 0o600, 0, 0, "", "file 0600"},
		"umask 027":                      {"key", 0o640, 1000, 1000, "", "file 0644"},
		"readable for all":               {"key", 0o644, 0, 999, "", "file 0644"},
		"folder of another user":         {"spool", 0o755, 0, 999, "", "empty upload"},
		"folder that all may write":      {"spool", 0o777, 0, 0, "", "empty upload"},
		"folder like a new volume":       {"spool", 0o755, 0, 0, "", "volume"},
	} {
		t.Run(name, func(t *testing.T) {
			text := fmt.Sprintf("services: {a: {image: a, user: %q, volumes: ['./%s:/m']}}", c.user, c.path)
			options := files{"compose.yaml": text, "key": "k", "spool/.gitkeep": ""}.write(t)
			path := filepath.Join(options.WorkingDir, c.path)
			require.NoError(t, errors.Join(os.Chown(options.WorkingDir, c.project, c.project), os.Chown(path, c.owner, c.owner), os.Chmod(path, c.mode)))
			p := load(t, options)
			spec, got := specOf(t, p, "a"), "volume"
			switch {
			case len(spec.Files) > 0:
				got = "file " + spec.Files[0].Mode
			case len(p.Folders) == 0:
			case p.Folders[0].Empty && p.Files.Volumes[0].Image == p.Folders[0].Image:
				got = "empty upload"
			case spec.Volumes[0].ReadOnly && spec.Volumes[0].Ephemeral:
				got = "upload"
			}
			if got != c.want {
				t.Fatalf("got %s, want %s", got, c.want)
			}

			// Deploying the stored project, which has no owners, must not change the workload.
			source := p.Source(func(string) bool { return true })
			upload, err := machine.NewUpload(source.Directory, "/home", source.Files)
			require.NoError(t, err)
			stored := load(t, Options{WorkingDir: upload.Dir(), Directory: upload.Dir(), Machine: upload})
			var copies []Copy
			for _, f := range p.Folders {
				copies = append(copies, Copy{Name: f.Image, Project: p.Name, Volume: f.Volume != "", Filled: f.Volume != ""})
			}
			require.NoError(t, stored.Retranslate(copies, Grants{}, false))
			if diff := cmp.Diff(fmt.Sprint(spec.Volumes, spec.Files), fmt.Sprint(specOf(t, stored, "a").Volumes, specOf(t, stored, "a").Files)); diff != "" {
				t.Error(diff)
			}
		})
	}
}
