package cli_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/ciaocloud/ciao/cluster/cli"
	"github.com/ciaocloud/ciao/cluster/cli/host"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// privateHost has its own environment and working directory.
type privateHost struct {
	cli.TestHost
	variables sync.Map // an empty one is unset; PWD is the working directory
}

func (h *privateHost) Getenv(name string) string {
	value, _ := h.variables.LoadOrStore(name, "")
	return value.(string)
}

func (h *privateHost) Environ() (all []string) {
	for name, value := range h.variables.Range {
		if value != "" {
			all = append(all, fmt.Sprint(name, "=", value))
		}
	}
	return all
}

func (h *privateHost) Getwd() (string, error) { return h.Getenv("PWD"), nil }

// privateHosts maps the names of parallel tests to their hosts.
var privateHosts sync.Map

// parallel runs a top-level test in parallel with others, in its own environment. Such a test must
// not save contexts, and only `ciao compose` sees its working directory.
func parallel(t *testing.T) {
	t.Parallel()
	privateHosts.Store(t.Name(), &privateHost{})
	setenv(t, "PWD", t.TempDir())
}

// hostOf returns the host of a test and its subtests. Without parallel, that is the process.
func hostOf(t *testing.T) host.Commands {
	top, _, _ := strings.Cut(t.Name(), "/")
	if h, found := privateHosts.Load(top); found {
		return h.(*privateHost)
	}
	return cli.TestHost{}
}

// execute runs the command on the test's host, and returns its exit code.
func execute(ctx context.Context, t *testing.T, args []string, streams terminal.Streams) int {
	return cli.Main(ctx, "1.2.3", hostOf(t), args, streams)
}

// setenv is like t.Setenv, but also works in a parallel test. An empty value unsets the variable.
func setenv(t *testing.T, name, value string) {
	h, private := hostOf(t).(*privateHost)
	if !private {
		t.Setenv(name, value)
		if value == "" {
			os.Unsetenv(name)
		}
		return
	}
	old := h.Getenv(name)
	h.variables.Store(name, value)
	t.Cleanup(func() { h.variables.Store(name, old) })
}

// chdir is like t.Chdir, but also works in a parallel test.
func chdir(t *testing.T, directory string) {
	if _, private := hostOf(t).(*privateHost); private {
		setenv(t, "PWD", inDirectory(t, directory))
	} else {
		t.Chdir(directory)
	}
}

// inDirectory resolves a path against the directory of chdir.
func inDirectory(t *testing.T, path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(hostOf(t).Getenv("PWD"), path)
}
