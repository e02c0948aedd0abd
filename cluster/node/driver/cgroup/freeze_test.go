package cgroup

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/require"
)

// inEachVersion runs a test in a new group of each cgroup version that the machine has mounted.
func inEachVersion(t *testing.T, test func(t *testing.T, root, group, directory string)) {
	require.Root(t)
	for name, h := range map[string]struct{ root, below, file string }{
		"v1":        {Root, "freezer", "tasks"},
		"v2":        {Root, "", "cgroup.controllers"},
		"hybrid v2": {Root + "/unified", "", "cgroup.controllers"},
	} {
		if _, err := os.Stat(filepath.Join(h.root, h.below, h.file)); err != nil {
			continue
		}
		t.Run(name, func(t *testing.T) {
			group := "ciao-test-" + rand.Text()
			directory := filepath.Join(h.root, h.below, group)
			require.NoError(t, os.Mkdir(directory, 0o755))
			t.Cleanup(func() { require.NoError(t, Remove(context.Background(), h.root, group)) })
			test(t, h.root, group, directory)
		})
	}
}

// echoing starts cat in a group. echo returns when cat has answered.
func echoing(t *testing.T, root, group, directory string) (echo func()) {
	cat := exec.Command("cat")
	input, _ := cat.StdinPipe()
	output, _ := cat.StdoutPipe()
	require.NoError(t, cat.Start())
	t.Cleanup(func() { require.NoError(t, errors.Join(Thaw(root, group), input.Close(), cat.Wait())) })
	require.NoError(t, os.WriteFile(filepath.Join(directory, "cgroup.procs"), []byte(strconv.Itoa(cat.Process.Pid)), 0))
	return func() {
		fmt.Fprint(input, "x")
		_, err := io.ReadFull(output, make([]byte, 1))
		require.NoError(t, err)
	}
}

// helper runs the current test in a new process, and returns the first line that it prints.
func helper(t *testing.T, variable string) (process *exec.Cmd, line string) {
	name, _, _ := strings.Cut(t.Name(), "/")
	process = exec.Command(os.Args[0], "-test.run=^"+name+"$")
	process.Env = append(os.Environ(), variable)
	process.StdinPipe()
	output, _ := process.StdoutPipe()
	require.NoError(t, process.Start())
	line, _ = bufio.NewReader(output).ReadString('\n')
	return process, line
}

func TestWatchdogThawsAfterAKill(t *testing.T) {
	const variable = "CIAO_TEST_FREEZE"
	if root, group, set := strings.Cut(os.Getenv(variable), " "); set {
		var f Freezer
		fmt.Println(f.Freeze(t.Context(), "key", root, group))
		io.Copy(io.Discard, os.Stdin)
		f.Thaw("key")
		return
	}
	inEachVersion(t, func(t *testing.T, root, group, directory string) {
		echo := echoing(t, root, group, directory)
		launcher, line := helper(t, variable+"="+root+" "+group)
		control, _ := freezerOf(root, []string{group})
		if state, _ := os.ReadFile(control.file); line != "<nil>\n" || string(state) != control.frozen+"\n" {
			t.Errorf("the freeze returned %q, and the state is %q", line, state)
		}
		require.NoError(t, launcher.Process.Kill())
		launcher.Wait()
		echo()
	})
}

func TestWatchdogThawsAfterTheDeadline(t *testing.T) {
	inEachVersion(t, func(t *testing.T, root, group, directory string) {
		echo := echoing(t, root, group, directory)
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		var f Freezer
		if err := f.Freeze(ctx, "key", root, group); err != nil && ctx.Err() == nil {
			t.Fatal(err)
		}
		echo()
		if frozen, err := f.Thaw("key"); frozen && !errors.Is(err, cluster.ErrConflict) {
			t.Errorf("the early end is not reported: %v", err)
		}
	})
}

// Debian 13 has uutils 0.0.30, which needs the C library of that release.
func TestWatchdogWithUutils(t *testing.T) {
	require.Release(t)
	if require.RanOnOwnMachine(t, func(t *testing.T) {
		require.Command(t, "apt-get")
		for _, name := range []string{"rust-coreutils", "libc6"} {
			if said, err := exec.CommandContext(t.Context(), "../../../../internal/tree/unpack-package", name, "trixie").CombinedOutput(); err != nil {
				t.Fatalf("unpack %s: %v: %s", name, err, said)
			}
		}
	}) {
		return
	}
	const script = `#!/bin/sh
cd ../../../bin
exec libc6/usr/lib/*-gnu/ld-linux* --library-path libc6/usr/lib/*-gnu rust-coreutils/usr/bin/coreutils timeout "$@"`
	programs := t.TempDir()
	require.NoError(t, os.WriteFile(programs+"/timeout", []byte(script), 0o755))
	t.Setenv("PATH", programs+":"+os.Getenv("PATH"))
	require.NoError(t, exec.Command("timeout", "0", "true").Run())
	TestWatchdogThawsAfterTheDeadline(t)
}

// A process with several threads and much memory, such as restic or QEMU, exits slowly.
func TestRemoveWaitsForAFrozenProcessToExit(t *testing.T) {
	const variable = "CIAO_TEST_EXIT"
	if os.Getenv(variable) != "" {
		_, err := syscall.Mmap(-1, 0, 128<<20, syscall.PROT_WRITE, syscall.MAP_PRIVATE|syscall.MAP_ANON|syscall.MAP_POPULATE)
		fmt.Println(err)
		io.Copy(io.Discard, os.Stdin)
		return
	}
	inEachVersion(t, func(t *testing.T, root, group, directory string) {
		process, _ := helper(t, variable+"=1")
		defer process.Wait()
		defer process.Process.Kill()
		require.NoError(t, os.WriteFile(filepath.Join(directory, "cgroup.procs"), []byte(strconv.Itoa(process.Process.Pid)), 0))
		var f Freezer
		require.NoError(t, f.Freeze(t.Context(), "key", root, group))
		defer f.Thaw("key")
		require.NoError(t, Remove(t.Context(), root, group))
	})
}
