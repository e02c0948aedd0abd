package machinetest

import (
	"encoding/json"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/node/driver/container"
	"github.com/ciaocloud/ciao/cluster/test/chaostest"
)

// Carriers finds the containers and the instances of kind process that live in a cluster, whether
// any engine or daemon answers or not: their processes tell, by their groups.
type Carriers struct {
	cluster string
	engine  string // the engine's directory
	known   map[string]chaostest.Copy
}

// NewCarriers asks the engine where it keeps its files.
func NewCarriers(t testing.TB, cluster string) *Carriers {
	t.Helper()
	out, err := exec.Command("docker", "info", "-f", "{{.DockerRootDir}}").Output()
	if err != nil {
		t.Fatalf("ask the engine for its directory: %v", err)
	}
	return &Carriers{cluster: cluster, engine: strings.TrimSpace(string(out)), known: make(map[string]chaostest.Copy)}
}

// group is that of a container, whatever the version of the kernel's groups and whoever manages
// them.
var group = regexp.MustCompile(`/(?:docker-)?([0-9a-f]{64})(?:\.scope)?(?:/|$)`)

// processGroup is that of an instance of kind process: its node's mark, and the instance.
var processGroup = regexp.MustCompile(`/(ciao-.*-[0-9a-f]+)-process-([0-9a-f-]{36})`)

// Live returns the instances that have a running process. The place of a container is its id, that
// of others their node.
func (c *Carriers) Live() ([]chaostest.Copy, error) {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil, err
	}
	live := make(map[string]chaostest.Copy)
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		id := groupOf(pid)
		if _, running := look(pid); id == "" || !running {
			continue
		}
		if copied, ours := c.copyIn(id); ours {
			live[id] = copied
		}
	}
	return slices.Collect(maps.Values(live)), nil
}

// groupOf is what tells the instance whose group a process is in: the group's name, or the
// container; empty for none and for a process that has ended.
func groupOf(pid int) string {
	text, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "cgroup"))
	if err != nil {
		return ""
	}
	groups := strings.TrimSpace(string(text))
	if name := processGroup.FindString(groups); name != "" {
		return name
	}
	found := group.FindAllStringSubmatch(groups, -1)
	if len(found) == 0 {
		return ""
	}
	return found[len(found)-1][1]
}

// copyIn reads the name of a process's group, or of a container the engine's own file, in which the
// labels are.
func (c *Carriers) copyIn(id string) (copied chaostest.Copy, ours bool) {
	if name := processGroup.FindStringSubmatch(id); name != nil {
		return chaostest.Copy{Instance: name[2], Place: name[1]}, strings.HasPrefix(name[1], "ciao-"+c.cluster+"-")
	}
	if copied, known := c.known[id]; known {
		return copied, copied.Instance != ""
	}
	text, err := os.ReadFile(filepath.Join(c.engine, "containers", id, "config.v2.json"))
	if err != nil {
		return copied, false // another engine's
	}
	var file struct {
		Config struct{ Labels map[string]string }
	}
	if err := json.Unmarshal(text, &file); err != nil {
		return copied, false // it is being written
	}
	labels := file.Config.Labels
	if labels[container.LabelCluster] == c.cluster && labels[container.LabelInstance] != "" {
		generation, _ := strconv.ParseUint(labels[container.LabelGeneration], 10, 64)
		copied = chaostest.Copy{Instance: labels[container.LabelInstance], Place: id[:12] + " on " + labels[container.LabelNode], Generation: generation}
	}
	c.known[id] = copied
	return copied, copied.Instance != ""
}
