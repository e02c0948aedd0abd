package ceph

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/internal/pidfd"
	"github.com/ciaocloud/ciao/internal/statefile"
	"github.com/ciaocloud/ciao/internal/wait"
)

// fuseMapper is for kernels without RBD: qemu-storage-daemon exports the image as a file by FUSE,
// and a loop device goes on top. The daemon outlives this process.
type fuseMapper struct{}

const (
	storageDaemon = "qemu-storage-daemon"
	loopControl   = "/dev/loop-control"

	// files of a mapping
	exportFile = "image"
	daemonFile = "daemon.json"
	readyFile  = "daemon.pid" // the daemon writes it after it has exported the image
)

func (fuseMapper) available() bool {
	_, err := exec.LookPath(storageDaemon)
	return err == nil && unix.Access("/dev/fuse", unix.W_OK) == nil && unix.Access(loopControl, unix.W_OK) == nil
}

// daemonOf returns a mapping's daemon, or an identity that no process has.
func daemonOf(m mapping) pidfd.ID {
	id, _ := statefile.ReadJSON[pidfd.ID](m.path(daemonFile))
	return id
}

func (fuseMapper) attach(ctx context.Context, d *Driver, m mapping, image string, readOnly bool) (*os.File, error) {
	if err := cmp.Or(checkMemory(d.root), os.WriteFile(m.path(exportFile), nil, 0o600)); err != nil {
		return nil, err
	}
	key, err := d.key.File()
	if err != nil {
		return nil, err
	}
	defer key.Close()
	onOff := map[bool]string{true: "on", false: "off"}
	disk := append(d.options(image), options{{"node-name", "disk"}, {"cache.direct", "on"}, {"discard", "unmap"}, {"read-only", onOff[readOnly]}}...)
	export := options{{"type", "fuse"}, {"id", "export"}, {"node-name", "disk"}, {"mountpoint", m.path(exportFile)}, {"writable", onOff[!readOnly]}}
	command := exec.Command(storageDaemon, "--object", keyObject, "--blockdev", disk.String(), "--export", export.String(), "--pidfile", m.path(readyFile))
	command.ExtraFiles = []*os.File{key}
	if err := d.startDaemon(ctx, m, command); err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, m.abort)()
	device, err := attachLoop(m.path(exportFile), readOnly)
	if err != nil {
		return nil, fmt.Errorf("%w: set up a loop device: %w", cluster.ErrUnavailable, err)
	}
	return device, nil
}

// checkMemory keeps a node's daemons, which no instance's limit covers, within a quarter of the
// machine's memory.
func checkMemory(root string) error {
	const daemonBytes = 32 << 20
	var machine unix.Sysinfo_t
	daemons, _ := filepath.Glob(filepath.Join(root, "*", daemonFile)) // the pattern is well formed
	if unix.Sysinfo(&machine) == nil && uint64(len(daemons))*daemonBytes >= uint64(machine.Totalram)*uint64(machine.Unit)/4 {
		return storage.ErrTooManyMounts
	}
	return nil
}

// startDaemon returns when the image is exported.
func (d *Driver) startDaemon(ctx context.Context, m mapping, command *exec.Cmd) error {
	command.Dir, command.SysProcAttr = "/", &syscall.SysProcAttr{Setsid: true}
	stderr, err := command.StderrPipe()
	if err == nil {
		err = startAsFlusher(command)
	}
	if err != nil {
		return d.classify(storageDaemon, err, "")
	}
	process, err := pidfd.Lookup(command.Process.Pid)
	if err == nil {
		err = statefile.WriteJSON(m.path(daemonFile), process.ID, false)
	}
	if err != nil {
		return errors.Join(err, command.Process.Kill(), command.Wait())
	}
	_ = os.WriteFile(fmt.Sprintf("/proc/%d/oom_score_adj", command.Process.Pid), []byte("-1000"), 0) // it needs CAP_SYS_RESOURCE
	ctx, exited := context.WithCancelCause(ctx)
	go func() {
		said, _ := io.ReadAll(io.LimitReader(stderr, 4096))
		_, _ = io.Copy(io.Discard, stderr)
		exited(d.classify(storageDaemon, cmp.Or(command.Wait(), io.EOF), string(said)))
	}()
	ctx, cancel := d.withCommandLimit(ctx)
	defer cancel()
	for wait.Sleep(ctx, 10*time.Millisecond) == nil {
		if _, err := os.Stat(m.path(readyFile)); err == nil {
			return nil
		}
	}
	return context.Cause(ctx)
}

// startAsFlusher starts a program that completes other processes' writes. Unless it is marked as
// such, its memory allocations can wait for those writes (PR_SET_IO_FLUSHER in prctl(2)).
func startAsFlusher(command *exec.Cmd) error {
	runtime.LockOSThread() // the child inherits the mark of this thread
	defer runtime.UnlockOSThread()
	if unix.Prctl(unix.PR_SET_IO_FLUSHER, 1, 0, 0, 0) == nil { // it needs CAP_SYS_RESOURCE
		defer func() { _ = unix.Prctl(unix.PR_SET_IO_FLUSHER, 0, 0, 0, 0) }()
	}
	return command.Start()
}

// attachLoop puts a loop device on a file. The kernel frees the device when it is neither open nor
// mounted, so it cannot be left behind.
func attachLoop(path string, readOnly bool) (*os.File, error) {
	mode := os.O_RDWR
	if readOnly {
		mode = os.O_RDONLY
	}
	// Package os would poll the file, and so send the daemon a request that cannot be interrupted.
	file, err := unix.Open(path, mode|unix.O_DIRECT|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(file)
	control, err := os.Open(loopControl)
	if err != nil {
		return nil, err
	}
	defer control.Close()
	config := unix.LoopConfig{Fd: uint32(file), Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR | unix.LO_FLAGS_DIRECT_IO}}
	var device *os.File
	whileBusy(func() bool { // others may take the free device first
		var number int
		if number, err = unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE); err != nil {
			return false
		}
		if device, err = os.OpenFile(fmt.Sprintf("/dev/loop%d", number), mode, 0); err != nil {
			return errors.Is(err, unix.ENXIO)
		}
		defer device.Close()
		if err = unix.IoctlLoopConfigure(int(device.Fd()), &config); err == nil {
			device, err = os.Open(device.Name()) // some kernels mount no device that is open for writing
		}
		return errors.Is(err, unix.EBUSY)
	})
	return device, err
}

func (fuseMapper) refresh(ctx context.Context, m mapping, device string, bytes int64) error {
	if err := system(ctx, "truncate", "--no-create", "--size", strconv.FormatInt(bytes, 10), m.path(exportFile)); err != nil {
		return err
	}
	return system(ctx, "losetup", "--set-capacity", device)
}

func (fuseMapper) detach(ctx context.Context, m mapping) error {
	export, daemon := m.path(exportFile), daemonOf(m)
	whileBusy(func() bool { return unix.Unmount(export, 0) == unix.EBUSY && daemon.Alive() }) // until the loop device is freed
	for _, signal := range []unix.Signal{unix.SIGTERM, unix.SIGKILL} {
		limited, cancel := context.WithTimeout(ctx, releaseLimit)
		err := cmp.Or(daemon.Signal(signal), daemon.Wait(limited))
		if cancel(); err == nil {
			_ = unix.Unmount(export, unix.MNT_DETACH) // if it is still mounted, its removal fails
			return removeFile(export)
		}
	}
	return fmt.Errorf("%w: %s does not exit", cluster.ErrUnavailable, storageDaemon)
}
