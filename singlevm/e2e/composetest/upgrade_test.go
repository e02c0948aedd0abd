package composetest

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// unpinnedRelease neither pins images nor records what was sent to a volume.
const unpinnedRelease = "206d71fb"

func TestUpgradeOfADeployedProject(t *testing.T) {
	require.Slow(t)
	if require.RanOnOwnMachine(t, func(t *testing.T) { unpackCompose(t); machinetest.BuildRelease(t, unpinnedRelease) }) {
		return
	}
	m := newMachine(t, unpinnedRelease)
	w := &watcher{T: t, side: m.ciaoSide(t, "old")}
	current := slices.Clone(w.command)
	w.command[len(w.command)-2] = filepath.Join(m.programs, unpinnedRelease, "ciao")
	write(t, w.directory, "compose.yaml", `volumes: {data: {}}
services:
  web: {image: "${IMAGE}", init: true, command: sleep 1d, volumes: ["./src:/m/src", "./conf:/m/conf:ro", "data:/m/data"]}
  worker: {image: "${IMAGE}", init: true, command: sleep 1d}`, 0o644, 0)
	w.edit(commit + "git init -q; mkdir src conf; echo 1 | tee src/edited src/deleted src/theirs conf/a; commit")
	m.push(t, w.side, 1)
	w.compose("up")
	w.shows("web-1", "echo own | tee data/rows src/upload src/theirs", "own")
	m.observe(t, w.side, result{})

	w.edit(filepath.Join(m.programs, "singlevm") + " setup")
	w.command = current
	w.edit(commit + "echo 2 | tee src/edited src/theirs; rm src/deleted; commit")
	if said := w.compose("up"); !strings.Contains(said, "web keeps /m/src/theirs") {
		t.Errorf("up does not name the file that both sides have changed:\n%s", said)
	}
	if after := m.observe(t, w.side, result{}); after["web-1 started"] != "false" || after["worker-1 started"] != "false" {
		t.Errorf("the upgrade has restarted a container: %v", after)
	}
	w.shows("web-1", "ls src; cat src/* data/rows", "edited theirs upload 2 own own own")

	t.Log("the revisions have adopted their image")
	m.push(t, w.side, 2)
	w.edit(strings.Join(w.variables, " ") + ` sh -c 'docker pull -q $IMAGE'`)
	w.edit(". " + m.ciao()[3] + "; " + m.ciao()[4] + " scale old-worker 2 --wait")
	w.shows("worker-2", "cat image", "version 1")
}
