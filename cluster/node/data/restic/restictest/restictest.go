// Package restictest gives tests restic repositories: in a directory, and on a real S3 server.
package restictest

import (
	"bytes"
	"context"
	"crypto/rand"
	"embed"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/data/restic"
	"github.com/ciaocloud/ciao/cluster/node/data/sandbox"
	"github.com/ciaocloud/ciao/cluster/node/driver/cgroup"
	"github.com/ciaocloud/ciao/internal/require"
)

// Password opens the repositories of this package.
const Password = "password of a test"

// empty is an initialized repository whose key has cheap scrypt parameters. With a key from
// `restic init`, each command takes half a second longer.
//
//go:embed empty
var empty embed.FS

// Config returns the configuration of a runner with a sandbox of its own. It needs root and restic.
func Config(t testing.TB) restic.Config {
	t.Helper()
	require.Root(t)
	if err := restic.Available(); err != nil {
		require.Lack(t, "commands", err.Error())
	}
	mark := "test" + rand.Text()[:8]
	box, err := sandbox.Open(t.TempDir(), mark)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, cgroup.Leave(context.Background(), mark)) })
	return restic.Config{Sandbox: box, Directory: t.TempDir(), TimeScale: 6} // test machines are busy
}

// Runner returns a runner with [Config].
func Runner(t testing.TB) *restic.Runner {
	t.Helper()
	return restic.New(Config(t))
}

// Initialize creates an empty repository that [Password] opens.
func Initialize(t testing.TB, directory string) {
	t.Helper()
	files, err := fs.Sub(empty, "empty")
	require.NoError(t, err)
	require.NoError(t, os.CopyFS(directory, files))
	for _, name := range []string{"data", "index", "locks", "snapshots"} {
		require.NoError(t, os.Mkdir(filepath.Join(directory, name), 0o700))
	}
}

// Directory returns an empty repository in a directory.
func Directory(t testing.TB) task.Repository {
	t.Helper()
	directory := t.TempDir()
	Initialize(t, directory)
	return task.Repository{ID: uuid.NewString(), Address: directory, Trusted: true, Access: task.Access{Password: Password}}
}

// Command returns restic as a user would run it on a repository in a directory.
func Command(t testing.TB, directory string, args ...string) *exec.Cmd {
	command := exec.CommandContext(t.Context(), "restic", append([]string{"--no-cache", "--repo", directory}, args...)...)
	command.Env = append(os.Environ(), "RESTIC_PASSWORD="+Password)
	return command
}

// Run runs [Command], and returns its output.
func Run(t testing.TB, directory string, args ...string) []byte {
	t.Helper()
	var problems bytes.Buffer
	command := Command(t, directory, args...)
	command.Stderr = &problems
	output, err := command.Output()
	if err != nil {
		t.Fatalf("restic %q: %v: %s", args, err, &problems)
	}
	return output
}
