//go:build unix

package cli_test

import (
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"testing"
	"time"

	"context"
	"github.com/ciaocloud/ciao/cluster/cli"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// envLine makes the test binary act as ciao with the words of its value.
const envLine = "CIAO_TEST_LINE"

func init() {
	if line := os.Getenv(envLine); line != "" {
		ctx, _ := signal.NotifyContext(context.Background(), syscall.SIGTERM) // as in main
		os.Exit(cli.Run(ctx, "1.2.3", strings.Fields(line), terminal.Standard()))
	}
}

func TestHangupDeletesTheJobOfRun(t *testing.T) {
	if signal.Ignored(syscall.SIGHUP) {
		t.Skip("SIGHUP is ignored, and the commands would inherit that")
	}
	startCluster(t)
	jobs := func() string { return works(t, "list", "jobs", "-f", "{{.name}}") }
	for _, test := range []struct {
		line, input string
		nohup       bool
	}{
		{line: "run --image busybox"},
		{line: "run --rm -i busybox"},
		{line: "shell", input: "run --image busybox\n"},
		{line: "run --image busybox", nohup: true},
	} {
		command := exec.CommandContext(t.Context(), os.Args[0])
		if test.nohup {
			command = exec.CommandContext(t.Context(), "nohup", os.Args[0])
		}
		command.Env = append(os.Environ(), envLine+"="+test.line)
		input, err := command.StdinPipe()
		require.NoError(t, err)
		require.NoError(t, command.Start())
		input.Write([]byte(test.input))
		for deadline := time.Now().Add(time.Minute); jobs() == ""; time.Sleep(pollEvery) {
			if time.Now().After(deadline) {
				t.Fatalf("%+v: no job appeared", test)
			}
		}
		require.NoError(t, command.Process.Signal(syscall.SIGHUP))
		if test.nohup {
			if time.Sleep(500 * time.Millisecond); jobs() == "" {
				t.Error("SIGHUP has ended the command under nohup")
			}
			require.NoError(t, command.Process.Signal(syscall.SIGTERM))
		}
		if err := command.Wait(); command.ProcessState.ExitCode() != 130 || jobs() != "" {
			t.Fatalf("%+v: %v; jobs left: %q", test, err, jobs())
		}
	}
}
