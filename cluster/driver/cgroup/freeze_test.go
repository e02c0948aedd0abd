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
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/require"
)

// echoing starts cat in a new group. echo returns when cat has answered.
func echoing(t *testing.T) (group string, echo func()) {
	require.Root(t)
	group = "ciao-test-" + rand.Text()
	directory := filepath.Join(Root, "freezer", group)
	if _, err := os.Stat(filepath.Join(Root, "cgroup.controllers")); err == nil {
		directory = filepath.Join(Root, group)
	}
	require.NoError(t, os.Mkdir(directory, 0o755))
	cat := exec.Command("cat")
	input, _ := cat.StdinPipe()
	output, _ := cat.StdoutPipe()
	require.NoError(t, cat.Start())
	t.Cleanup(func() {
		require.NoError(t, errors.Join(Thaw(Root, group), input.Close(), cat.Wait(), Remove(context.Background(), Root, group)))
	})
	require.NoError(t, os.WriteFile(filepath.Join(directory, "cgroup.procs"), []byte(strconv.Itoa(cat.Process.Pid)), 0))
	return group, func() {
		fmt.Fprint(input, "x")
		_, err := io.ReadFull(output, make([]byte, 1))
		require.NoError(t, err)
	}
}

func TestWatchdogThawsAfterAKill(t *testing.T) {
	const variable = "CIAO_TEST_FREEZE"
	if group := os.Getenv(variable); group != "" {
		var f Freezer
		fmt.Println(f.Freeze(t.Context(), "key", Root, group))
		io.Copy(io.Discard, os.Stdin)
		f.Thaw("key")
		return
	}
	group, echo := echoing(t)
	launcher := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	launcher.Env = append(os.Environ(), variable+"="+group)
	launcher.StdinPipe()
	output, _ := launcher.StdoutPipe()
	require.NoError(t, launcher.Start())
	line, _ := bufio.NewReader(output).ReadString('\n')
	control, _ := freezerOf(Root, []string{group})
	if state, _ := os.ReadFile(control.file); line != "<nil>\n" || string(state) != control.frozen+"\n" {
		t.Errorf("the freeze returned %q, and the state is %q", line, state)
	}
	require.NoError(t, launcher.Process.Kill())
	launcher.Wait()
	echo()
}

func TestWatchdogThawsAfterTheDeadline(t *testing.T) {
	group, echo := echoing(t)
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	var f Freezer
	if err := f.Freeze(ctx, "key", Root, group); err != nil && ctx.Err() == nil {
		t.Fatal(err)
	}
	echo()
	if frozen, err := f.Thaw("key"); frozen && !errors.Is(err, cluster.ErrConflict) {
		t.Errorf("the early end is not reported: %v", err)
	}
}
