package instance

import (
	"context"
	"crypto/rand"
	"errors"
	"net"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Console connects to a new root shell in a running guest (ADR 92), and calls use with it.
func (m *Manager) Console(ctx context.Context, name string, use func(net.Conn) error) error {
	return m.console(ctx, name, state.CommandSocket, m.Waiting, use)
}

// console is Console through the given monitor socket.
func (m *Manager) console(ctx context.Context, name, socket string, report Report, use func(net.Conn) error) error {
	_, run, err := m.loadRunning(name)
	if err != nil {
		return err
	}
	// After a failure, the next session or suspension unplugs the port.
	defer m.withMonitor(context.WithoutCancel(ctx), name, socket, func(ctx context.Context, monitor *qemu.Monitor) error {
		return monitor.RemoveChannels(ctx, false)
	})
	stop := report.after(2*loginPatience, "waiting for the console of "+name+", which may still be booting: see `ccloudvm logs "+name+"`")
	// There is no console while systemd waits for a device in /etc/fstab.
	shell, err := m.awaitShell(ctx, name, socket, state.UnitTimer+run.Stretch(state.SSHLimit))
	stop()
	if err != nil {
		return err
	}
	defer shell.Close()
	return use(shell)
}

// awaitShell plugs in ports until one gets a shell. A guest ignores those added early in a boot.
func (m *Manager) awaitShell(ctx context.Context, name, socket string, limit time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, limit, ccloudvm.TimeoutError(
		"%s opened no console within %v: try again after `ccloudvm restart %[1]s`; the guest needs systemd 252 or later", name, limit))
	defer cancel()
	for try := 0; ctx.Err() == nil; try++ {
		var shell net.Conn
		port := guest.ShellPort + rand.Text()[:8]
		err := m.withMonitor(ctx, name, socket, func(ctx context.Context, monitor *qemu.Monitor) (err error) {
			if err = monitor.RemoveChannels(ctx, false); err == nil {
				shell, err = monitor.AddChannel(ctx, port)
			}
			return err
		})
		if err != nil && ctx.Err() == nil {
			return nil, ccloudvm.HostError("cannot open the console of "+name, err)
		} else if err != nil {
			break
		}
		attempt, cancel := context.WithTimeout(ctx, wait.Backoff(10*time.Second, 30*time.Second, try))
		keep := context.AfterFunc(attempt, func() { shell.Close() })
		ready := guest.AwaitShell(shell, port) == nil && keep()
		cancel()
		if ready {
			return shell, nil
		}
	}
	return nil, context.Cause(ctx)
}

// withMonitor occupies a monitor only while work runs, because other commands need it.
func (m *Manager) withMonitor(ctx context.Context, name, socket string, work func(context.Context, *qemu.Monitor) error) error {
	ctx, cancel := context.WithTimeout(ctx, state.DestroyLimit)
	defer cancel()
	monitor, err := qemu.Dial(ctx, m.Layout.Socket(name, socket))
	if err != nil {
		return err
	}
	defer monitor.Close()
	return work(ctx, monitor)
}

// checkRoot warns if the guest's user cannot run commands as root, which mounts and networks need.
func checkRoot(ctx context.Context, g *guestos.Guest, r *state.Record, limit time.Duration, report Report) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := g.Run(ctx, guest.Command{Argv: []string{"sudo", "-n", "true"}})
	if errors.Is(err, guest.ErrShell) {
		report.say(Message, "warning: %v; %s", err, state.ConsoleHint(r.Name))
	} else if _, failed := errors.AsType[*guest.ExitError](err); failed {
		report.say(Message, "warning: %s cannot use sudo without a password: check /etc/sudoers and /etc/sudoers.d; %s", r.User, state.ConsoleHint(r.Name))
	}
}
