package netplugin

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/internal/require"
)

// hookVariable makes TestFrozenLauncher serve the hook in that directory.
const hookVariable = "CIAO_TEST_HOOK"

func TestFrozenLauncher(t *testing.T) {
	require.Root(t)
	if directory := os.Getenv(hookVariable); directory != "" {
		stop, err := Hook(directory).serve(slog.New(slog.DiscardHandler))
		require.NoError(t, err)
		defer stop() // without a reference, the garbage collector would close the mount
		fmt.Println("ready")
		io.Copy(io.Discard, os.Stdin)
		return
	}
	hook := Hook(t.TempDir())
	// A killed launcher of release 0.3 has left its mount.
	require.NoError(t, os.Mkdir(hook.link(), 0o700))
	require.NoError(t, unix.Mount("ciao", hook.link(), "tmpfs", 0, ""))
	defer hook.Remove()

	launcher := exec.Command(os.Args[0], "-test.run=^TestFrozenLauncher$")
	launcher.Env = append(os.Environ(), hookVariable+"="+string(hook))
	_, err := launcher.StdinPipe()
	require.NoError(t, err)
	output, err := launcher.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, launcher.Start())
	defer launcher.Wait()
	defer launcher.Process.Kill()
	if line, err := bufio.NewReader(output).ReadString('\n'); line != "ready\n" {
		t.Fatalf("the launcher said %q, %v", line, err)
	}
	if target, err := os.Readlink(hook.Source("instance")); target != os.DevNull {
		t.Fatalf("the source leads to %q, %v", target, err)
	}

	require.NoError(t, launcher.Process.Signal(syscall.SIGSTOP))
	_, err = unix.Wait4(launcher.Process.Pid, nil, unix.WUNTRACED, nil)
	require.NoError(t, err)
	// The last command does what lsof does. Each may fail, because other tests' mounts come and go.
	for _, tool := range []string{`df -a`, `du "$0"`, `find "$0" -ls`, `stat -L /proc/$1/fd/*`} {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		said, _ := exec.CommandContext(ctx, "sh", "-c", "exec "+tool, string(hook), fmt.Sprint(launcher.Process.Pid)).Output()
		if ctx.Err() != nil || len(said) == 0 {
			t.Errorf("%s printed %q, %v", tool, said, ctx.Err())
		}
	}

	require.NoError(t, launcher.Process.Kill())
	launcher.Wait()
	if _, err := os.Stat(hook.Source("instance")); err == nil {
		t.Error("a container could start without a launcher")
	}
	require.NoError(t, hook.Remove())
	if _, err := os.Lstat(string(hook)); err == nil {
		t.Error("the hook's directory is left")
	}
}
