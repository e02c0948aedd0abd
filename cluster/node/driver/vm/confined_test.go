package vm

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/cgroup"
)

// TestConfined looks at running QEMUs as the kernel sees them: whoever breaks out of a guest has a
// user id that nothing else has, no capability or group, may not start a program, and is held to
// the limits of its control group.
func TestConfined(t *testing.T) {
	b := newBench(t)
	users := map[string]bool{}
	for range 2 {
		instance := b.instance()
		instance.Spec.Requirements = cluster.Requirements{VCPUs: 3 * cluster.VCPU / 2, MemoryMiB: 96, Pids: 77}
		b.begin(t, instance)
		user := strconv.FormatUint(UserOf(instance.ID), 10)
		if number, err := strconv.ParseUint(user, 10, 32); err != nil || number < firstUser || users[user] {
			t.Errorf("it runs as user %s (%v), others as %v", user, err, users)
		}
		users[user] = true
		for thread, got := range b.statuses(t, instance) {
			// proc(5); user and group ids are real, effective, saved and of files
			want := map[string]string{
				"Uid": strings.TrimSpace(strings.Repeat(user+" ", 4)), "Gid": strings.TrimSpace(strings.Repeat(user+" ", 4)), "Groups": "",
				"CapInh": noCapability, "CapPrm": noCapability, "CapEff": noCapability, "CapBnd": noCapability, "CapAmb": noCapability,
				"NoNewPrivs": "1", "Seccomp": "2", // the mode of filters
			}
			if difference := cmp.Diff(want, got); difference != "" {
				t.Errorf("%s is not as it should be (- want, + is):\n%s", thread, difference)
			}
		}
		asked := limits(qemu.Accelerator{Kind: qemu.TCG}, description{
			VCPUs: instance.Spec.Requirements.VCPUs, MemoryMiB: instance.Spec.Requirements.MemoryMiB, Pids: instance.Spec.Requirements.Pids,
		})
		if asked.MemoryMiB <= 96 {
			t.Errorf("QEMU would have %d MiB, no more than its guest", asked.MemoryMiB)
		}
		want := limited{quota: "150000", period: "100000", memory: strconv.FormatInt(asked.MemoryMiB<<20, 10), pids: "77"}
		if got := b.limited(t, instance); got != want {
			t.Errorf("its control group has %+v, want %+v", got, want)
		}
	}
}

const noCapability = "0000000000000000"

// statuses are, for every thread of an instance's control group, the lines of its status that tell
// what it may do.
func (b bench) statuses(t *testing.T, instance driver.Instance) map[string]map[string]string {
	t.Helper()
	pids, err := cgroup.Processes(cgroup.Root, b.Group(instance.ID))
	if err != nil || len(pids) == 0 {
		t.Fatalf("the control group has the processes %v, %v", pids, err)
	}
	all := map[string]map[string]string{}
	for pid := range pids {
		// the pattern is well formed
		threads, _ := filepath.Glob(filepath.Join("/proc", strconv.Itoa(pid), "task/*/status"))
		if len(threads) < 2 {
			t.Fatalf("QEMU %d has the threads %v, want its own and one for each processor", pid, threads)
		}
		for _, thread := range threads {
			text, err := os.ReadFile(thread)
			if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH) {
				continue // a worker that had no more to do
			}
			if err != nil {
				t.Fatal(err)
			}
			all[thread] = rights(string(text))
		}
	}
	return all
}

// rights reads what a thread may do from its status (proc(5)).
func rights(text string) map[string]string {
	found := map[string]string{}
	for line := range strings.Lines(text) {
		key, value, _ := strings.Cut(line, ":")
		if strings.HasPrefix(key, "Cap") || slices.Contains([]string{"Uid", "Gid", "Groups", "NoNewPrivs", "Seccomp"}, key) {
			found[key] = strings.Join(strings.Fields(value), " ")
		}
	}
	return found
}

// limited is what the files of a control group say.
type limited struct{ quota, period, memory, pids string }

// limited reads them under either version of control groups.
func (b bench) limited(t *testing.T, instance driver.Instance) limited {
	t.Helper()
	file := func(controller, name string) string {
		text, err := os.ReadFile(filepath.Join(cgroup.Root, controller, b.Group(instance.ID), name))
		if err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(string(text))
	}
	// version 2
	if _, err := os.Stat(filepath.Join(cgroup.Root, "cgroup.controllers")); err == nil {
		quota, period, _ := strings.Cut(file("", "cpu.max"), " ")
		return limited{quota, period, file("", "memory.max"), file("", "pids.max")}
	}
	return limited{
		file("cpu", "cpu.cfs_quota_us"), file("cpu", "cpu.cfs_period_us"), file("memory", "memory.limit_in_bytes"), file("pids", "pids.max"),
	}
}
