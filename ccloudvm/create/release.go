package create

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
)

// If only ccloudvm was installed with `go install`, it installs ciao's other programs that way.

// installLimit is the deadline of `go install`, which takes minutes.
const installLimit = 30 * time.Minute

// source returns the argument of `go install` for a program, or "" if it cannot be installed.
func (c *creation) source(program string) string {
	top := map[string]string{"ciao": "cluster", "singlevm": "singlevm", "bat": "bat"}[program]
	if _, err := exec.LookPath("go"); err != nil || top == "" || c.Caller.Release == "" {
		return ""
	}
	return fmt.Sprintf("github.com/ciaocloud/ciao/%s/cmd/%s@%s", top, program, c.Caller.Release)
}

// program returns the path of one of the workload's programs, which may not be installed yet.
func (c *creation) program(name string) string {
	dir := filepath.Dir(c.Caller.Program)
	if packaged := filepath.Join(dir, "ciao-"+name); regular(packaged) {
		return packaged // the .deb and .rpm have ciao-bat; a bat beside it is another program
	}
	beside := filepath.Join(dir, name)
	if regular(beside) || c.Caller.Release == "" {
		return beside
	}
	return filepath.Join(c.Layout.Cache, "downloads", "programs-"+c.Caller.Release, name)
}

func regular(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

// install builds a missing program. It is linked statically, because the guest has other libraries.
func (c *creation) install(ctx context.Context, name string) error {
	path, source := c.program(name), c.source(name)
	if regular(path) {
		return nil
	}
	c.phases.say(instance.PhaseNote, "go install %s", source)
	ctx, cancel := context.WithTimeout(ctx, instance.Limit(ctx, installLimit))
	defer cancel()
	work := path + "." + c.record.Name // renamed when complete
	defer os.RemoveAll(work)
	command := exec.CommandContext(ctx, "go", "install", "-ldflags=-s -w", source)
	command.Env, command.WaitDelay = append(os.Environ(), "GOBIN="+work, "CGO_ENABLED=0"), time.Second
	if said, err := command.CombinedOutput(); err != nil {
		lines := strings.Split(strings.TrimSpace(string(said)), "\n")
		return ccloudvm.HostError("`go install "+source+"` failed", fmt.Errorf("%w: %s; put %s beside ccloudvm to use that instead", err, lines[len(lines)-1], name))
	}
	return os.Rename(filepath.Join(work, name), path)
}
