package vmtest

import (
	"os"
	"os/exec"
	"syscall"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
)

// LocalGuest logs in to a guest without sudo, whose commands run unchanged on this machine.
func LocalGuest(t *testing.T, home string, env ...string) *guest.Client {
	t.Helper()
	f := NewFakeGuest(t, t.TempDir())
	f.Write("bin/sudo", "#!/bin/sh\nexit 1\n")
	env = append(env, "HOME="+home, "SHELL=/bin/sh", "PATH="+f.Root+"/bin:"+os.Getenv("PATH"))
	f.stream.Store(&env)
	return f.Connect()
}

// runUnchanged runs a line with the channel's streams, in a new session as sshd does.
func runUnchanged(channel ssh.Channel, line string, env []string) int {
	cmd := exec.Command("sh", "-c", line)
	cmd.Env, cmd.SysProcAttr = append(os.Environ(), env...), &syscall.SysProcAttr{Setsid: true}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = channel, channel, channel.Stderr()
	cmd.Run()
	return cmd.ProcessState.ExitCode()
}
