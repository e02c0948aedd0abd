package supervisor

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

const (
	// MaxVirtiofs is how many of a machine's 16 ports are left for virtiofs devices.
	MaxVirtiofs = 16 - state.SharePorts
	// minOpenFiles leaves virtiofsd some descriptors beside the files that package watch pins.
	minOpenFiles = 16384
	// virtiofsdLimit is how long a new virtiofsd may take to answer.
	virtiofsdLimit = 30 * time.Second
)

// maxOpenFiles returns how many descriptors virtiofsd can have.
func maxOpenFiles() int {
	var limit unix.Rlimit
	_ = unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) // cannot fail
	return int(min(limit.Max, 1_000_000))
}

// TryVirtiofs returns why this user cannot serve a mount with virtiofsd, or nil.
func TryVirtiofs(ctx context.Context, m ccloudvm.Mount) error {
	d, err := newVirtiofsd(ctx, qemu.Share{Path: m.Path, ReadOnly: m.ReadOnly})
	if err != nil {
		return err
	}
	if maxOpenFiles() < minOpenFiles {
		return fmt.Errorf("virtiofs needs a `ulimit -Hn` of at least %d", minOpenFiles)
	}
	var said bytes.Buffer
	d.cmd.Stderr, d.cmd.WaitDelay = &said, time.Second
	connection, err := d.start()
	if err == nil {
		return connection.Close()
	}
	if text := strings.TrimSpace(said.String()); text != "" {
		line, _, _ := strings.Cut(text, "\n")
		if _, message, found := strings.Cut(line, "] "); found { // after the time and the level
			line = message
		}
		return fmt.Errorf("virtiofsd does not start: %.200s", line)
	}
	return err
}

// findVirtiofsd returns the path of a virtiofsd. It prefers a recent one, which has the options
// that version 1.13 added.
func findVirtiofsd(ctx context.Context) (path string, recent bool) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	for _, program := range []string{"virtiofsd", "/usr/libexec/virtiofsd", "/usr/lib/virtiofsd"} {
		help, _ := exec.CommandContext(ctx, program, "--help").Output()
		if bytes.Contains(help, []byte("--translate-uid")) && bytes.Contains(help, []byte("--readonly")) {
			return program, true
		}
		if path == "" && bytes.Contains(help, []byte("--shared-dir")) { // QEMU's former daemon lacks it
			path = program
		}
	}
	return path, false
}

// PlugVirtiofs starts a share's daemon and plugs its device in, unless the machine has it.
func PlugVirtiofs(ctx context.Context, l state.Layout, monitor *qemu.Monitor, name string, s qemu.Share) error {
	return monitor.AddVirtiofs(ctx, s, func() (*os.File, error) {
		log, err := os.OpenFile(l.SupervisorLog(name), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
		if err != nil {
			return nil, err
		}
		defer log.Close()
		return startVirtiofsd(ctx, s, name, log)
	})
}

// startVirtiofsd starts the daemon of an instance's share, and returns its only connection. The
// daemon exits when that is closed, so it lives as long as QEMU has the device, whatever happens to
// this process and its terminal.
func startVirtiofsd(ctx context.Context, s qemu.Share, name string, log *os.File) (*os.File, error) {
	d, err := newVirtiofsd(ctx, s)
	if err != nil {
		return nil, err
	}
	d.cmd.Stderr = log
	InOwnScope(ctx, d.cmd, name)
	connection, err := d.start()
	if err != nil {
		return nil, fmt.Errorf("%w; see `ccloudvm logs --supervisor %s`", err, name)
	}
	return connection, nil
}

// virtiofsd is the daemon of one share, before it starts.
type virtiofsd struct {
	cmd    *exec.Cmd
	squash bool // it cannot translate owners by itself
}

func newVirtiofsd(ctx context.Context, s qemu.Share) (virtiofsd, error) {
	program, recent := findVirtiofsd(ctx)
	switch {
	case program == "":
		return virtiofsd{}, errors.New("virtiofs needs virtiofsd 1.10 or later")
	case s.ReadOnly && !recent:
		return virtiofsd{}, errors.New("a read-only virtiofs mount needs virtiofsd 1.13 or later")
	}
	cmd := exec.Command(program, fmt.Sprint("--fd=", firstExtraFD), "--shared-dir="+s.Path, "--sandbox=namespace", "--cache=auto", "--log-level=error")
	if s.ReadOnly {
		cmd.Args = append(cmd.Args, "--readonly")
	}
	rootless := os.Geteuid() != 0
	if rootless && recent { // otherwise the guest's other users, as in containers, could create no files
		const squash = "--translate-%s=squash-guest:0:%d:%d"
		cmd.Args = append(cmd.Args, fmt.Sprintf(squash, "uid", os.Geteuid(), uint32(math.MaxUint32)), fmt.Sprintf(squash, "gid", os.Getegid(), uint32(math.MaxUint32)))
	}
	cmd.Dir, cmd.SysProcAttr = "/", &syscall.SysProcAttr{Setsid: true}
	return virtiofsd{cmd, rootless && !recent}, nil
}

// start starts the daemon, and returns its connection.
func (d virtiofsd) start() (*os.File, error) {
	start := func() (*os.File, error) {
		return withStopSignalsBlocked(func() (*os.File, error) { return connectVirtiofsd(d.cmd) })
	}
	if d.squash {
		return withOwnersSquashed(start)
	}
	return start()
}

// connectVirtiofsd starts a daemon, and returns its connection once it answers from its sandbox.
// After an error, the daemon has exited.
func connectVirtiofsd(cmd *exec.Cmd) (*os.File, error) {
	listening, connection, err := pendingConnection()
	if err != nil {
		return nil, err
	}
	defer connection.Close()
	cmd.ExtraFiles = []*os.File{listening}
	err = cmd.Start()
	listening.Close() // so that the daemon's exit resets the connection
	if err != nil {
		return nil, err
	}
	// VHOST_USER_GET_FEATURES in version 1, without a payload. The answer has one of 8 bytes.
	err = errors.Join(connection.SetDeadline(time.Now().Add(virtiofsdLimit)), binary.Write(connection, binary.NativeEndian, [3]uint32{1, 1, 0}))
	if err == nil {
		_, err = io.ReadFull(connection, make([]byte, 12+8))
	}
	if err != nil {
		// A daemon that is exiting may still have to say why.
		defer time.AfterFunc(time.Second, func() { _ = cmd.Process.Kill() }).Stop()
		return nil, fmt.Errorf("virtiofsd does not start: %w", cmp.Or(cmd.Wait(), err))
	}
	go cmd.Wait() // reaps it
	return connection.File()
}

// pendingConnection returns a listening socket that nobody else can reach, and a connection that
// waits to be accepted on it.
func pendingConnection() (*os.File, *net.UnixConn, error) {
	dir, err := os.MkdirTemp("/tmp", "ccloudvm-") // $TMPDIR may be too long for a socket
	if err != nil {
		return nil, nil, err
	}
	defer os.RemoveAll(dir)
	address := &net.UnixAddr{Net: "unix", Name: filepath.Join(dir, "virtiofs")}
	listener, err := net.ListenUnix("unix", address)
	if err != nil {
		return nil, nil, err
	}
	defer listener.Close()
	connection, err := net.DialUnix("unix", nil, address)
	if err != nil {
		return nil, nil, err
	}
	listening, err := listener.File()
	if err != nil {
		return nil, nil, errors.Join(err, connection.Close())
	}
	return listening, connection, nil
}
