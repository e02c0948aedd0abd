package e2e

import (
	"context"
	"fmt"
	"hash/crc32"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm"
)

// A shape is an instance with its data. Each volume is mounted at /NAME.
type shape struct {
	name    string
	kind    cluster.Kind // a container has the VOLUME /own, and a VM its root disk
	volumes []string
	group   string // together
}

const (
	sharedVolume   = "common"
	excludedVolume = "cache-skipped" // it has backup: false
	scratchVolume  = "scratch"       // it is ephemeral
	detachedVolume = "spare"
)

var (
	// These are in a repository that works.
	savedShapes = []shape{
		{name: "two", kind: cluster.KindProcess, volumes: []string{"two-a", "two-b"}},
		{name: "mixed", kind: cluster.KindContainer, volumes: []string{"mixed-a"}},
		{name: "vm", kind: cluster.KindVM, volumes: []string{"vm-a"}},
		{name: "left", kind: cluster.KindProcess, volumes: []string{sharedVolume, "left-a"}},
		{name: "right", kind: cluster.KindContainer, volumes: []string{sharedVolume}},
		{name: "cache", kind: cluster.KindProcess, volumes: []string{"cache-a", excludedVolume, scratchVolume}, group: "pair"},
		{name: "partner", kind: cluster.KindContainer, group: "pair"},
		{name: "kv-1", kind: cluster.KindContainer, volumes: []string{"kv-a"}},
		{name: "asleep", kind: cluster.KindContainer, volumes: []string{"asleep-a"}},
	}
	// These are in a repository that is unavailable when the node is lost.
	retriedShape = shape{name: "retried", kind: cluster.KindContainer, volumes: []string{"retried-a"}}
	redoneShape  = shape{name: "redone", kind: cluster.KindProcess, volumes: []string{"redone-a", "redone-b"}}
	stuckShape   = shape{name: "stuck", kind: cluster.KindContainer, volumes: []string{"stuck-a"}}
	// These have no backup.
	bareVolumeShape = shape{name: "bare", kind: cluster.KindProcess, volumes: []string{"bare-a"}}
	bareOwnShape    = shape{name: "plain", kind: cluster.KindContainer}
)

// A node is lost with every shape of data on it. Whatever has a backup runs with that elsewhere,
// and nothing else starts empty. When the node returns, its newer data can be undeleted.
func TestMachineLostNode(t *testing.T) {
	require.Slow(t)
	if require.RanOnOwnMachine(t) {
		return
	}
	require.Command(t, "restic", "qemu-io")
	ctx, cancel := context.WithTimeout(t.Context(), 2*commandLimit)
	defer cancel()
	l := lostNode{undeleter{&shop{machine: newMachine(t), ctx: ctx, begun: time.Now()}}, t.TempDir()}
	for _, directory := range []string{l.repositories, filepath.Dir(l.repositories)} {
		require.NoError(t, os.Chmod(directory, 0o711))
	}
	l.must("setup", "--nodes", "4")
	l.blue = l.user(singlevm.OperatorName).ForTenant("blue")
	l.uploadStore()
	t.Cleanup(l.explain)
	l.fill()
	l.lose()
	l.passed("the loss")
	for _, stage := range []struct {
		name string
		run  func()
	}{
		{"restored", l.checkRestored}, {"retries", l.retry}, {"return", l.heal}, {"copies", l.undeleteCopies},
		{"replace nothing", l.replaceNothing}, {"replace failed", l.replaceFailed}, {"replace restored", l.replaceRestored},
	} {
		t.Run(stage.name, func(sub *testing.T) {
			l.TB = sub
			defer func() { l.TB = t }()
			stage.run()
		})
	}
	if !t.Failed() {
		l.cleanup()
		l.restored("a lost node")
	}
}

// lostNode loses node 4.
type lostNode struct {
	undeleter
	repositories string
}

func (l lostNode) explain() {
	if l.Failed() {
		for _, noun := range []string{"instances", "volumes", "restores", "deletions"} {
			l.Log("\n" + l.asOperator("list", noun).out)
		}
	}
}

// deploy creates shapes, and writes their old data. The instance kv-1 belongs to a service.
func (l lostNode) deploy(project string, shapes ...shape) {
	var volumes, workloads, instances, services []string
	for _, s := range shapes {
		var mounts []string
		for _, v := range s.volumes {
			switch {
			case v == scratchVolume:
				mounts = append(mounts, "{size_mib: 1, ephemeral: true, target: /"+v+"}")
				continue
			case s.kind == cluster.KindVM:
				mounts = append(mounts, "{volume: "+v+"}")
			default:
				mounts = append(mounts, fmt.Sprintf("{volume: %s, target: /%[1]s, shared: %t}", v, v == sharedVolume))
			}
			volumes = append(volumes, fmt.Sprintf("{name: %s, size_mib: 1, backup: %t}", v, v != excludedVolume))
		}
		program := map[cluster.Kind]string{
			cluster.KindProcess:   "command: [sleep, '9999'], requirements: {vcpus: 0.1, memory_mib: 16",
			cluster.KindContainer: "command: [sleep, '9999'], image: store, requirements: {vcpus: 0.1, memory_mib: 16",
			cluster.KindVM:        "image: tiny, requirements: {vcpus: 1, memory_mib: 128, disk_mib: 256",
		}[s.kind]
		workloads = append(workloads, fmt.Sprintf("{name: %s, kind: %s, stop_grace: 1ms, volumes: [%s], %s, together: %q}}",
			s.name, s.kind, strings.Join(mounts, ", "), program, s.group))
		if s.name == "kv-1" {
			services = append(services, "{name: kv, workload: kv-1, count: 1, update: {stable: 1ms}}")
		} else {
			instances = append(instances, fmt.Sprintf("{name: %s, workload: %[1]s}", s.name))
		}
	}
	slices.Sort(volumes)
	l.apply(fmt.Sprintf("name: %s\nvolumes: [%s]\nworkloads: [%s]\ninstances: [%s]\nservices: [%s]\n", project,
		strings.Join(slices.Compact(volumes), ", "), strings.Join(workloads, ", "), strings.Join(instances, ", "), strings.Join(services, ", ")))
	l.store("old", shapes...)
}

// parts maps the location of each piece of an instance's data to the label in its content. A
// location is a directory in the instance, or for a VM a disk image on its node.
func (l lostNode) parts(instance string, s shape) map[string]string {
	parts := map[string]string{}
	for _, v := range s.volumes {
		if s.kind == cluster.KindVM {
			parts[l.diskOf(instance, v)] = v
		} else {
			parts["/"+v] = v
		}
	}
	switch s.kind {
	case cluster.KindContainer:
		parts["/own"] = s.name
	case cluster.KindVM:
		parts[filepath.Join(l.nodeOf(instance).Directory(), "instances", l.ciao("show", "instance", instance, "-f", "{{.id}}"), "vm", "disk.qcow2")] = s.name
	}
	return parts
}

func (l lostNode) diskOf(instance, volume string) string {
	return filepath.Join(l.nodeOf(instance).Directory(), "volumes", l.ciao("show", "volume", volume, "-f", "{{.id}}"), "disk.qcow2")
}

// sector is the arguments of qemu-io for a content, in a place that the guest does not use.
func sector(disk, label, age string) string {
	offset := "512k"
	if filepath.Base(filepath.Dir(disk)) == "vm" {
		offset = "255M"
	}
	return fmt.Sprintf("-P %d %s 512", 1+crc32.ChecksumIEEE([]byte(label+age))%255, offset)
}

// store writes a different content to each part.
func (l lostNode) store(age string, shapes ...shape) {
	l.Helper()
	for _, s := range shapes {
		if s.kind == cluster.KindVM {
			l.ciao("stop", "instance", s.name, "--wait")
			for disk, label := range l.parts(s.name, s) {
				l.output("qemu-io", "-c", "write "+sector(disk, label, age), disk)
			}
			l.ciao("start", "instance", s.name, "--wait")
			continue
		}
		script := "set -e"
		for directory, label := range l.parts(s.name, s) {
			script += fmt.Sprintf("; echo %s-%s >%s/file", label, age, directory)
		}
		l.ciao("exec", s.name, "--", "sh", "-c", script)
	}
}

// holds checks that an instance runs with the content of a shape. The volumes in empty have none.
func (l lostNode) holds(instance string, s shape, age string, empty ...string) {
	l.Helper()
	l.reaches(instance, cluster.Active)
	for location, label := range l.parts(instance, s) {
		if s.kind == cluster.KindVM {
			if out, err := exec.CommandContext(l.ctx, "qemu-io", "-r", "-U", "-c", "read "+sector(location, label, age), location).CombinedOutput(); err != nil {
				l.Errorf("%s of %s does not have the %s data: %s", label, instance, age, out)
			}
			continue
		}
		want := label + "-" + age
		if slices.Contains(empty, label) {
			want = ""
		}
		if got := l.ciao("exec", instance, "--", "sh", "-c", "cd "+location+" && { cat file; true; }"); got != want {
			l.Errorf("%s of %s has %q, want %q", location, instance, got, want)
		}
	}
}

func (l lostNode) reaches(instance string, want cluster.State) {
	l.Helper()
	l.poll(fmt.Sprintf("%s is %s", instance, want), func() error {
		i, err := l.blue.Instance(l.ctx, instance)
		if err == nil && i.State != want {
			return fmt.Errorf("it is %s: %s", i.State, i.Reason)
		}
		return err
	})
}

// reader starts an instance with volumes, each given as NAME:/TARGET.
func (l lostNode) reader(name string, mounts ...string) {
	l.Helper()
	l.do("create instance store --wait --name "+name+" --volume "+strings.Join(mounts, " --volume "), "")
}

// detached calls use while an instance has the detached volume.
func (l lostNode) detached(use func(shape)) {
	l.reader("visitor", detachedVolume+":/"+detachedVolume)
	use(shape{name: "visitor", kind: cluster.KindProcess, volumes: []string{detachedVolume}})
	l.do("delete instance visitor --wait --purge", "")
}

// fill puts all shapes on node 4, and writes newer data after the backups.
func (l lostNode) fill() {
	others := []string{l.hostname(1), l.hostname(2), l.hostname(3)}
	l.operate(append([]string{"evacuate"}, others...)...)
	for _, name := range []string{"good", "flaky"} {
		directory := filepath.Join(l.repositories, name)
		l.operate("create", "repository", name, directory, "--password-file", directory+".key", "--tenant", "blue")
	}
	l.deploy("saved", savedShapes...)
	l.do("create volume "+detachedVolume+" --size 1MiB", "")
	l.detached(func(s shape) { l.store("old", s) })
	l.do("stop instance asleep --wait", "")
	l.do("backup --repository good --wait", "")
	rest := []shape{retriedShape, redoneShape, stuckShape, bareVolumeShape, bareOwnShape}
	l.deploy("rest", rest...)
	l.do("backup --repository flaky --instance retried --instance redone --instance stuck --wait", "")

	l.do("start instance asleep --wait", "")
	l.store("new", slices.Concat(savedShapes, rest)...)
	l.detached(func(s shape) { l.store("new", s) })
	l.do("stop instance asleep --wait", "")
	l.operate(append([]string{"uncordon"}, others...)...)
}

func (l lostNode) lose() {
	flaky := filepath.Join(l.repositories, "flaky")
	require.NoError(l, os.Rename(flaky, flaky+".away"))
	l.must("node", "stop", "4")
	l.nodeState(l.ctx, 4, cluster.NodeMissing)
	got := l.asOperator("evacuate", l.hostname(4), "--lost", "--restore", "--wait", "--timeout", commandLimit.String())
	l.Log(got.err)
	var unrestored []string
	for _, match := range regexp.MustCompile(`not restored: .*?((?:volume|instance) \S+) of tenant blue`).FindAllStringSubmatch(got.err, -1) {
		unrestored = append(unrestored, match[1])
	}
	slices.Sort(unrestored)
	if want := []string{"instance plain", "volume bare-a"}; got.code != 1 || !slices.Equal(slices.Compact(unrestored), want) {
		l.Errorf("the evacuation exits with %d and names %q as not restored, want 1 and %q", got.code, unrestored, want)
	}
	require.NoError(l, os.Rename(flaky+".away", flaky))
}

func (l lostNode) checkRestored() {
	l.reaches("asleep", cluster.Stopped)
	l.do("start instance asleep", "")
	for _, s := range savedShapes {
		l.holds(s.name, s, "old", excludedVolume, scratchVolume)
	}
	l.detached(func(s shape) { l.holds(s.name, s, "old") })
	if l.nodeOf("cache") != l.nodeOf("partner") {
		l.Error("the together group is on two nodes")
	}
	l.reaches("bare", cluster.Failed)
	l.reaches("plain", cluster.Stopped)
	for _, name := range []string{"retried", "redone", "stuck"} {
		if state := l.ciao("show", "instance", name, "-f", "{{.state}}"); state == string(cluster.Active) {
			l.Errorf("%s runs although its restore has failed", name)
		}
	}
}

// follow runs a command that an instance's reason must advise.
func (l lostNode) follow(instance, command string) {
	l.Helper()
	l.poll(instance+" advises "+command, func() error {
		if reason := l.ciao("show", "instance", instance, "-f", "{{.reason}}"); !strings.Contains(reason, "`ciao "+command+"`") {
			return fmt.Errorf("its reason is %q", reason)
		}
		return nil
	})
	l.do(command, "")
}

func (l lostNode) retry() {
	l.follow("retried", "rollback instance retried --retry")
	l.holds("retried", retriedShape, "old")
	l.do("rollback instance redone --to latest --wait", "")
	l.holds("redone", redoneShape, "old")
}

func (l lostNode) heal() {
	l.must("node", "heal", "4")
	l.nodeState(l.ctx, 4, cluster.NodeMaintenance)
	l.operate("uncordon", l.hostname(4))
}

// undeleteCopies reads the returned data beside the restored data.
func (l lostNode) undeleteCopies() {
	copies := shape{name: "copies", kind: cluster.KindProcess, volumes: []string{
		sharedVolume, "left-a", "cache-a", excludedVolume, "kv-a", "asleep-a", detachedVolume, "retried-a", "redone-a", "redone-b",
	}}
	var mounts []string
	for _, v := range slices.Concat(copies.volumes, []string{"vm-a"}) {
		l.deleted("volumes", v)
		l.do("undelete volume "+v+" --as new-"+v, "")
		mounts = append(mounts, "new-"+v+":/"+v)
	}
	l.reader("copies", mounts[:len(copies.volumes)]...)
	l.holds("copies", copies, "new")
	for _, s := range slices.Concat(savedShapes, []shape{retriedShape}) {
		if s.kind != cluster.KindProcess && s.name != "mixed" {
			l.deleted("instances", s.name)
			l.do("undelete instance "+s.name+" --as new-"+s.name, "")
			if s.name == "asleep" {
				l.do("start instance new-asleep", "")
			}
			l.holds("new-"+s.name, shape{name: s.name, kind: s.kind}, "new")
			l.do("stop instance new-"+s.name, "")
		}
	}
	disk := l.diskOf("new-vm", "new-vm-a")
	l.output("qemu-io", "-r", "-c", "read "+sector(disk, "vm-a", "new"), disk)
	for _, s := range savedShapes {
		l.holds(s.name, s, "old", excludedVolume, scratchVolume)
	}
}

func (l lostNode) replaceNothing() {
	l.do("start instance bare", "")
	l.holds("bare", bareVolumeShape, "new")
	l.deleted("instances", "plain")
	l.do("undelete instance plain --replace", "")
	l.holds("plain", bareOwnShape, "new")
}

func (l lostNode) replaceFailed() {
	l.deleted("instances", "stuck")
	l.deleted("volumes", "stuck-a")
	l.do("undelete volume stuck-a --replace", "") // volumes first
	l.follow("stuck", "undelete instance stuck --replace")
	l.holds("stuck", stuckShape, "new")
}

func (l lostNode) replaceRestored() {
	two, mixed := savedShapes[0], savedShapes[1]
	l.do("delete instance two --wait", "")
	l.do("stop instance mixed --wait", "")
	l.do("detach volume mixed-a", "")
	for _, v := range slices.Concat(two.volumes, mixed.volumes) {
		l.deleted("volumes", v)
		l.do("undelete volume "+v+" --replace", "")
	}
	l.do("create instance two --name two", "")
	l.do("undelete instance mixed --replace", "")
	l.holds("two", two, "new")
	l.holds("mixed", mixed, "new")
}
