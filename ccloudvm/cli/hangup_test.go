package cli

import (
	"bufio"
	"os"
	"os/exec"

	"github.com/creack/pty"

	"github.com/ciaocloud/ciao/internal/require"
)

// closedTerminal checks that closing the terminal of `run` ends the guest command and its child.
func (p *binary) closedTerminal() {
	t := p.t
	run := exec.CommandContext(t.Context(), "env", "--default-signal=HUP", p.path, "run", "--",
		"flock", "/tmp/server", "sh", "-c", "echo started; exec sleep 3600")
	run.Env = append(os.Environ(), "XDG_DATA_HOME="+p.home)
	window, err := pty.Start(run)
	require.NoError(t, err)
	if line, err := bufio.NewReader(window).ReadString('\n'); line != "started\r\n" {
		t.Errorf("the command printed %q, %v", line, err)
	}
	window.Close()
	run.Wait()
	if code, _ := p.call("", "run", "--", "flock", "--wait", "120", "/tmp/server", "true"); code != 0 {
		t.Errorf("the command outlives its terminal; run ended with %v", run.ProcessState)
	}
}
