package instance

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
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
)

// virtiofsOptions are the options of a virtiofs mount. mount.sh recognizes the type by them.
const virtiofsOptions = "defaults,nofail"

const (
	// maxVirtiofs is how many of a machine's 16 ports are left for virtiofs devices.
	maxVirtiofs = 16 - sharePorts
	// minOpenFiles leaves virtiofsd some descriptors beside the files that package watch pins.
	minOpenFiles = 16384
	// virtiofsdLimit is how long a new virtiofsd may take to answer.
	virtiofsdLimit = 30 * time.Second
)

func isVirtiofs(s ccloudvm.Share) bool { return s.Backend == ccloudvm.BackendVirtiofs }

// usesVirtiofs reports whether the machine has a virtiofs share, and so shared memory.
func (r *Record) usesVirtiofs() bool { return slices.ContainsFunc(r.Shares, isVirtiofs) }

// withoutVirtiofs returns the devices that a RAM snapshot contains. It has no virtiofs device,
// because a new daemon would not know the files that the guest has looked up (ADR 125).
func withoutVirtiofs(devices []qemu.Share) []qemu.Share {
	return slices.DeleteFunc(slices.Clone(devices), func(s qemu.Share) bool { return s.VirtiofsFD != 0 })
}

// maxOpenFiles returns how many descriptors virtiofsd can have.
func maxOpenFiles() int {
	var limit unix.Rlimit
	_ = unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) // cannot fail
	return int(min(limit.Max, 1_000_000))
}

// tryVirtiofs returns why this user cannot serve a mount with virtiofsd, or nil.
func tryVirtiofs(ctx context.Context, m ccloudvm.Mount) error {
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

// startMachine starts QEMU, and a daemon for each of its virtiofs shares.
func startMachine(ctx context.Context, l qemu.Launch) (qemu.Process, error) {
	l.Machine.Shares = slices.Clone(l.Machine.Shares)
	if l.Machine.MemoryFD != 0 {
		fd, err := unix.MemfdCreate("ram", unix.MFD_CLOEXEC)
		if err != nil {
			return qemu.Process{}, fmt.Errorf("cannot create shared memory: %w", err)
		}
		ram := os.NewFile(uintptr(fd), "ram")
		defer ram.Close()
		l.Files = []*os.File{ram}
	}
	for i, s := range l.Machine.Shares {
		if s.VirtiofsFD == 0 {
			continue
		}
		connection, err := startVirtiofsd(ctx, s, l.Machine.Name, os.Stderr)
		if err != nil {
			return qemu.Process{}, fmt.Errorf("cannot share %s: %w", s.Path, err)
		}
		defer connection.Close()
		l.Machine.Shares[i].VirtiofsFD = firstExtraFD + len(l.Files)
		l.Files = append(l.Files, connection)
	}
	return withStopSignalsBlocked(func() (qemu.Process, error) { return qemu.Start(ctx, l) })
}

// firstExtraFD is the descriptor of a child's first file after standard error.
const firstExtraFD = 3

// openRAM opens the shared memory that startMachine gave an instance's QEMU.
func (l Layout) openRAM(name string) (*os.File, error) {
	p, err := qemu.Attach(l.Dir(name))
	if err != nil {
		return nil, err
	}
	return os.OpenFile(fmt.Sprintf("/proc/%d/fd/%d", p.PID, firstExtraFD), os.O_RDWR, 0)
}

// plugVirtiofs starts a share's daemon and plugs its device in, unless the machine has it.
func (l Layout) plugVirtiofs(ctx context.Context, monitor *qemu.Monitor, name string, s qemu.Share) error {
	return monitor.AddVirtiofs(ctx, s, func() (*os.File, error) {
		log, err := os.OpenFile(l.SupervisorLog(name), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
		if err != nil {
			return nil, err
		}
		defer log.Close()
		return startVirtiofsd(ctx, s, name, log)
	})
}

// checkVirtiofsd warns of a daemon that has exited. It cannot be replaced: the guest waits for its
// answers forever, even to unmount or to shut down.
func (s *supervisor) checkVirtiofsd(ctx context.Context, monitor *qemu.Monitor) {
	if !s.record.usesVirtiofs() {
		return
	}
	if lost, _ := monitor.LostVirtiofsd(ctx); lost { // an error is retried at the next check
		s.note(func(r *Run) { r.Warning = virtiofsdExited })
	}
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
	inOwnScope(ctx, d.cmd, name)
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
