package wireguard

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/internal/pidfd"
)

// Program is the implementation of WireGuard for kernels that have none.
const Program = "wireguard-go"

// programLimit is how long the program may take to start, to answer or to exit.
const programLimit = 10 * time.Second

// socket is where the program takes its configuration.
func (d Device) socket() string { return "/var/run/wireguard/" + d.Name + ".sock" }

// startProgram returns when the program has created the device, and listens on its socket.
func (d Device) startProgram(ctx context.Context) error {
	path, err := exec.LookPath(Program)
	if err != nil {
		return errors.New("the kernel has no WireGuard; install the package " + Program)
	}
	d.killProgram(ctx) // one whose device was deleted
	command := exec.Command(path, "--foreground", d.Name)
	// It would log every packet that it cannot send.
	command.Dir, command.Env = "/", append(os.Environ(), "LOG_LEVEL=silent")
	command.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := command.Start(); err != nil {
		return err
	}
	exited := make(chan error, 1)
	go func() { exited <- command.Wait() }()
	ctx, cancel := context.WithTimeout(ctx, programLimit)
	defer cancel()
	for d.program() == 0 {
		select {
		case err := <-exited:
			return fmt.Errorf("%s has exited (%v); check that /dev/net/tun exists", Program, err)
		case <-ctx.Done():
			return errors.Join(fmt.Errorf("%s has not started: %w", Program, context.Cause(ctx)), command.Process.Kill())
		case <-time.After(10 * time.Millisecond):
		}
	}
	return nil
}

// program returns the id of the process that listens on the device's socket, or zero. The process
// need not respond.
func (d Device) program() (pid int) {
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: d.socket()})
	if err != nil {
		return 0
	}
	defer conn.Close()
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // the socket is open
			if peer, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED); err == nil {
				pid = int(peer.Pid)
			}
		})
	}
	return pid
}

// killProgram ends the device's program, if it has one. The kernel then removes the device.
func (d Device) killProgram(ctx context.Context) {
	pid := d.program()
	if pid == 0 {
		return
	}
	if process, err := pidfd.Open(pid); err == nil {
		defer process.Close()
		if d.program() == pid { // the id was not reused before it was opened
			process.End(ctx, unix.SIGKILL, programLimit)
		}
	}
}

// killIfFrozen kills the program unless the returned function is called in time. That also ends
// the pending request, which has no deadline of its own.
func (d Device) killIfFrozen(ctx context.Context) (answered func()) {
	timer := time.AfterFunc(programLimit, func() { d.killProgram(ctx) })
	return func() { timer.Stop() }
}
