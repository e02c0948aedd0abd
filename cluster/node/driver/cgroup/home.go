package cgroup

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// slice is systemd's slice with the homes of all nodes of this machine. A slice of our own would
// stay after the last home.
const slice = "system.slice"

// keeper is the group of the process that keeps a home alive, because systemd removes the groups of
// a unit without processes.
const keeper = "keeper"

// controllers are those that the limits need.
const controllers = "+cpu +memory +pids"

// keep makes the calling shell the keeper. A group that passes on controllers cannot have processes
// of its own (kernel, admin-guide/cgroup-v2, "No Internal Process Constraint").
const keep = `cd /sys/fs/cgroup/"$1" && mkdir -p ` + keeper + ` && echo 0 >` + keeper + `/cgroup.procs && echo ` + controllers + ` >cgroup.subtree_control && exec sleep infinity`

var making sync.Mutex // one home is made at a time

// Home returns where a node makes its groups, relative to the root of the hierarchy; empty is the
// root itself.
//
// Where systemd manages version 2, it removes controllers that none of its units needs, and with
// them the limits of groups that others made. So Home asks systemd for a unit with delegated groups
// (Delegate=, systemd.resource-control(5)). The unit is named after the node, outlives the
// launcher, and is made again when it is missing. At a shutdown it ends after the launcher, so the
// launcher does not mistake that for the instances' own end.
func Home(ctx context.Context, mark string) (string, error) {
	if !delegates(Root, "/run/systemd/system") {
		return "", nil
	}
	making.Lock()
	defer making.Unlock()
	home := path.Join(slice, unitOf(mark))
	if kept(home) {
		return home, nil
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	// a unit whose keeper was killed; fails if there is none
	_ = exec.CommandContext(ctx, "systemctl", "stop", unitOf(mark)).Run()
	if out, err := exec.CommandContext(ctx, "systemd-run", request(mark, home)...).CombinedOutput(); err != nil {
		return "", fmt.Errorf("%w: systemd cannot make the unit %s for control groups: %w: %s", cluster.ErrUnavailable, unitOf(mark), err, bytes.TrimSpace(out))
	}
	for !kept(home) {
		select {
		case <-ctx.Done():
			return "", fmt.Errorf("%w: the unit %s gets no control groups; `systemctl status %[2]s` shows why", cluster.ErrUnavailable, unitOf(mark))
		case <-time.After(5 * time.Millisecond):
		}
	}
	return home, nil
}

// delegates says whether systemd manages version 2 of control groups on this machine
// (sd_booted(3)).
func delegates(root, booted string) bool {
	_, unified := os.Stat(filepath.Join(root, "cgroup.controllers"))
	_, systemd := os.Stat(booted)
	return unified == nil && systemd == nil
}

// kept says whether a home is ready.
func kept(home string) bool {
	shared, err := os.ReadFile(filepath.Join(Root, home, "cgroup.subtree_control"))
	return err == nil && bytes.Contains(shared, []byte("memory"))
}

func unitOf(mark string) string { return mark + "-instances.service" }

// request are the arguments of systemd-run(1). An instance that runs out of memory does not end the
// others, nor does the end of the keeper.
func request(mark, home string) []string {
	arguments := []string{"--quiet", "--unit=" + unitOf(mark), "--slice=" + slice, "--description=ciao: instances of node " + mark, "--remain-after-exit"}
	for _, property := range []string{
		"Delegate=yes", "TasksMax=infinity", "OOMPolicy=continue", "SuccessExitStatus=SIGKILL", "TimeoutStopSec=20",
		"After=network.target remote-fs.target",
	} {
		arguments = append(arguments, "--property="+property)
	}
	if own := ownUnit(); own != "" {
		arguments = append(arguments, "--property=Before="+own)
	}
	return append(arguments, "/bin/sh", "-c", keep, keeper, home)
}

// ownUnit is the service that this process belongs to; empty if it was started otherwise.
func ownUnit() string {
	groups, err := os.ReadFile("/proc/self/cgroup") // cgroups(7)
	if err != nil {
		return ""
	}
	if name := path.Base(strings.TrimSpace(string(groups))); strings.HasSuffix(name, ".service") {
		return name
	}
	return ""
}

// Leave removes a node's home, if there is one and it is empty.
func Leave(ctx context.Context, mark string) error {
	groups, err := filepath.Glob(filepath.Join(Root, slice, unitOf(mark), "*", "cgroup.procs"))
	if err != nil || len(groups) != 1 || filepath.Base(filepath.Dir(groups[0])) != keeper {
		return err
	}
	if out, err := exec.CommandContext(ctx, "systemctl", "stop", unitOf(mark)).CombinedOutput(); err != nil {
		return fmt.Errorf("%w: stop the unit %s: %w: %s", cluster.ErrUnavailable, unitOf(mark), err, bytes.TrimSpace(out))
	}
	return nil
}

// find is the path of a group relative to the root. It runs for each sample of each instance, so it
// lists only the slice, which also has a group for every container.
func find(root, name string) string {
	homes, _ := filepath.Glob(filepath.Join(root, slice, unitOf("*"))) // the pattern is well formed
	for _, home := range homes {
		if _, err := os.Stat(filepath.Join(home, name)); err == nil {
			return path.Join(slice, filepath.Base(home), name)
		}
	}
	return name
}
