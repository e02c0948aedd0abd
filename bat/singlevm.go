package bat

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/internal/terminal"
)

// Daemon is a process of the cluster as singlevm shows it.
type Daemon struct {
	Name     string `json:"name"`
	Running  bool   `json:"running"`
	PID      int    `json:"pid"`
	Restarts int    `json:"restarts"`
}

// logLines is the number of lines of each daemon's log attached to a failure.
const logLines = "200"

// needSinglevm skips the test unless singlevm set up the cluster under test on this machine.
func (t *T) needSinglevm() {
	t.mustBeMarked()
	switch {
	case t.Cluster.Directory == "":
		t.Skipf("it needs a singlevm cluster on this machine")
	case t.Cluster.Singlevm == "":
		t.Skipf("singlevm is neither next to this program nor on PATH")
	}
}

// Daemons lists the cluster's daemons. It skips the test unless singlevm supervises them.
func (t *T) Daemons(ctx context.Context) []Daemon {
	t.needSinglevm()
	said, err := t.Cluster.singlevm(ctx, "status", "-o", "json")
	t.Need(err, "run singlevm status")
	if said.Code == 3 || said.Code == 5 {
		t.Skipf("singlevm does not supervise the daemons of this cluster: %s", strings.TrimSpace(said.Err))
	}
	var list struct{ Items []Daemon }
	// Ignore the exit code: it is not 0 while a daemon is down.
	Said{Out: said.Out}.JSON(t, "singlevm status", &list)
	return list.Items
}

// Processes returns the local processes of a program or script that have id in their command line.
// On singlevm that covers all nodes.
func (t *T) Processes(program, id string) []int {
	return t.ProcessesOf(id, func(words []string) bool {
		return strings.HasPrefix(filepath.Base(words[0]), program) || len(words) > 3 && words[3] == program
	})
}

// ProcessesOf returns the local processes whose command line matches and contains id.
func (t *T) ProcessesOf(id string, match func(words []string) bool) (pids []int) {
	files, err := filepath.Glob("/proc/[0-9]*/cmdline")
	t.Need(err, "list processes")
	for _, file := range files {
		line, err := os.ReadFile(file) // it may have exited
		if err != nil || !strings.Contains(string(line), id) || !match(strings.Split(string(line), "\x00")) {
			continue
		}
		pid, err := strconv.Atoi(filepath.Base(filepath.Dir(file)))
		t.Need(err, "read %s", file)
		pids = append(pids, pid)
	}
	return pids
}

// Singlevm runs singlevm on the cluster under test. It skips the test if it cannot.
func (t *T) Singlevm(ctx context.Context, args ...string) Said {
	t.needSinglevm()
	if !slices.Contains(args, "list") && !slices.Contains(args, "heal") {
		t.beforeDisruption(ctx, "run singlevm "+strings.Join(args, " "))
	}
	said, err := t.Cluster.singlevm(ctx, args...)
	t.Need(err, "run singlevm %s", strings.Join(args, " "))
	if said.Code == 5 {
		t.Skipf("singlevm needs root for that: %s", strings.TrimSpace(said.Err))
	}
	return said
}

func (c *Cluster) singlevm(ctx context.Context, args ...string) (Said, error) {
	return run(ctx, WithoutCiao(os.Environ()), c.Singlevm, append([]string{"--directory", c.Directory}, args...)...)
}

// faults describes the simulated faults of a singlevm cluster's nodes, and how to heal them.
func (c *Cluster) faults(ctx context.Context) (lines []string) {
	if c.Directory == "" {
		return nil
	}
	command := "sudo singlevm"
	if c.Directory != SinglevmDirectory {
		command += " --directory " + terminal.Quote(c.Directory)
	}
	var list struct {
		Items []struct {
			Number          int
			Hostname, Fault string
		}
	}
	said, err := c.singlevm(ctx, "node", "list", "-o", "json")
	if err != nil || json.Unmarshal([]byte(said.Out), &list) != nil {
		return []string{fmt.Sprintf("cannot check for stopped or disconnected nodes; `%s node list` shows them", command)}
	}
	for _, node := range list.Items {
		if node.Fault != "" {
			lines = append(lines, fmt.Sprintf("node %s is %s; to undo that, run `%s node heal %d`", node.Hostname, node.Fault, command, node.Number))
		}
	}
	return lines
}

// logs returns the end of each daemon's log on a singlevm cluster.
func (c *Cluster) logs(ctx context.Context) []Artefact {
	if c.Singlevm == "" || c.Directory == "" {
		return nil
	}
	var logs []Artefact
	for _, name := range []string{"scheduler", "controller", "launcher", "gateway", "dhcp"} {
		said, err := c.singlevm(ctx, "logs", name, "--lines", logLines)
		switch {
		case err != nil:
			logs = append(logs, Artefact{"log of " + name, fmt.Sprintf("unavailable: %v", err)})
		case said.Code == 0:
			logs = append(logs, Artefact{"log of " + name, said.Out + said.Err})
		}
	}
	return logs
}
