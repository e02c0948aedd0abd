package create

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/workloads"
)

// TestRestOfASetUp: which commands are run when a set-up goes on.
func TestRestOfASetUp(t *testing.T) {
	begin := func(task string) string { return "echo task " + task + " | tee " + workload.ChannelPath }
	end := "if [ $? -eq 0 ]; then echo ok | tee " + workload.ChannelPath + "; else exit $(echo fail | tee " + workload.ChannelPath + " >&2; echo 1); fi"
	all := []string{
		"mkdir /data", // 0
		begin("A"), "make a", end,
		"echo >> /etc/fstab", // 4
		begin("B"), "make b", end,
		"reboot", // 8
		begin("C"), "make c", end,
	}
	with := func(i int, command string) []string {
		changed := append([]string{}, all...)
		changed[i] = command
		return changed
	}
	inserted := append(append(append([]string{}, all[:5]...), "apt-get install b"), all[5:]...)
	for _, test := range []struct {
		name  string
		now   []string
		at    int
		tasks map[string]bool
		want  []int
	}{
		{"a task failed", all, 7, map[string]bool{"A": true, "B": false}, []int{5, 6, 7, 8, 9, 10, 11}},
		{"a task was cut off", all, 6, map[string]bool{"A": true, "B": false}, []int{5, 6, 7, 8, 9, 10, 11}},
		{"a command between tasks was cut off", all, 4, map[string]bool{"A": true}, []int{4, 5, 6, 7, 8, 9, 10, 11}},
		{"the failed task was mended", with(6, "make b --force"), 7, map[string]bool{"A": true, "B": false}, []int{5, 6, 7, 8, 9, 10, 11}},
		{"a command was added before it", inserted, 7, map[string]bool{"A": true, "B": false}, []int{5, 6, 7, 8, 9, 10, 11, 12}},
		{"a command before all was changed", with(0, "mkdir -p /data"), 7, map[string]bool{"A": true, "B": false}, []int{0, 4, 5, 6, 7, 8, 9, 10, 11}},
		{"a task that had succeeded was changed", with(2, "make all"), 7, map[string]bool{"A": true, "B": false}, []int{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11}},
		{"nothing had begun", all, 0, nil, []int{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11}},
	} {
		if diff := cmp.Diff(test.want, script{commands: test.now}.afterFailure(all, test.at, test.tasks)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", test.name, diff)
		}
	}
	before := with(2, "cd /data")
	now := script{commands: append([]string{"mkdir -p /data"}, before[1:8]...)}
	if diff := cmp.Diff([]int{0, 2, 4, 5, 6, 7}, now.afterFailure(before, 7, map[string]bool{"A": true, "B": false})); diff != "" {
		t.Errorf("a skipped task changes the directory (-want +got):\n%s", diff)
	}
	for at, want := range map[int][]int{8: {9, 10, 11}, 9: {9, 10, 11}, 6: {6, 7, 8, 9, 10, 11}, 12: nil} {
		if diff := cmp.Diff(want, script{commands: all}.afterRestart(at)); diff != "" {
			t.Errorf("after a restart at %d (-want +got):\n%s", at, diff)
		}
	}
}

// TestScriptInSteps: a script that is taken apart and put together is the same.
func TestScriptInSteps(t *testing.T) {
	const text = "#!/bin/sh\nfirst\nccloudvm_step 0 && :\na\nb\nccloudvm_step 1 && :\nreboot\nccloudvm_step 2 restart && :\nc\nccloudvm_step 3 restart && :\nlast\n"
	s := parseScript(text)
	if diff := cmp.Diff([]string{"a\nb", "reboot", "c"}, s.commands); diff != "" {
		t.Errorf("commands (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff(text, s.only(s.from(0))); diff != "" {
		t.Errorf("put together again (-want +got):\n%s", diff)
	}
	if released := parseScript(strings.ReplaceAll(text, " && :", "")); !slices.Equal(released.commands, s.commands) {
		t.Errorf("a script of an earlier release has the commands %q", released.commands)
	}
	if got := s.only([]int{2}); !strings.Contains(got, "first\nccloudvm_step 2 && :\nc\nccloudvm_step 3 && :\nlast\n") {
		t.Errorf("the last command alone: %s", got)
	}
}

// TestResumeAfterAnUpgrade: the commands that 0.2 ran are not repeated.
func TestResumeAfterAnUpgrade(t *testing.T) {
	f := newFakeSetUp(t)
	builtIn, err := fs.Sub(workloads.Files, "ccloudvm")
	require.NoError(t, err)
	f.m.Workloads.Embedded = builtIn
	f.draft.Record.Shares = []ccloudvm.Share{{Mount: ccloudvm.Mount{Tag: "src", Path: "/src"}, Backend: ccloudvm.Backend9P}}
	text := "version: 1\ninherits: debian-12\nvm: {mem_mib: 128}\n---\nruncmd: [useradd a, make, make install]\n"
	require.NoError(t, os.WriteFile(f.file, []byte(text), 0o600))
	now := f.attempt().guest.commands
	if len(now) != 6 {
		t.Fatalf("want a task that mounts, and three commands: %q", now)
	}
	before := []string{
		`grep -q " $(hostname)$" /etc/hosts || echo "127.0.1.1 $(hostname)" >> /etc/hosts`,
		now[0], `mkdir -p /src && echo "src /src 9p trans=virtio 0 0" >> /etc/fstab && mount /src`, now[2],
		"install -d -o me -m 700 /home/me/.docker && install -o me -m 600 /root/.docker/config.json /home/me/.docker/",
		"systemctl daemon-reload && systemctl restart docker",
		"useradd a", "make", "make install",
	}
	for at, want := range map[int][]int{7: {4, 5}, 5: {3, 4, 5}} {
		if got := (script{commands: now}).afterFailure(before, at, map[string]bool{"Mounting /src": true}); !slices.Equal(got, want) {
			t.Errorf("stopped at %q: runs %v, want %v", before[at], got, want)
		}
	}
}

func TestResumeNeedsNoCachedImage(t *testing.T) {
	f := newFakeSetUp(t)
	f.write("echo")
	c := f.attempt()
	c.guest.begun, c.record.Image.Disk = true, filepath.Join(t.TempDir(), "gone")
	reached := errors.New("the set-up continues")
	if err := c.layered(t.Context(), func(context.Context) error { return reached }); err != reached {
		t.Error(err)
	}
}

// The image in the cache can be rebuilt between UseImage and layerKey.
func TestLayerKeyNamesTheBase(t *testing.T) {
	f := newFakeSetUp(t)
	f.write("echo")
	c := f.attempt()
	c.record.Image.Disk, c.record.Base = f.file, "first"
	first, err := c.layerKey()
	require.NoError(t, err)
	c.record.Base = "second"
	if second, err := c.layerKey(); err != nil || second == first {
		t.Errorf("the keys are %q and %q, %v", first, second, err)
	}
}
