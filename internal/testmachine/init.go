package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// engineTimeout bounds the engine's start.
const engineTimeout = 2 * time.Minute

// begin is the first process of the new machine: it furnishes the machine, starts the engine and
// the command, and waits for all children until the command has ended. It does not return.
func begin(dir string, words []string) error {
	var caller *syscall.Credential
	command := commandOf(words)
	if len(command) < len(words) {
		var err error
		if caller, err = findCaller(); err != nil {
			return err
		}
	}
	engine, err := chooseEngine()
	if err != nil {
		return err
	}
	runtime.LockOSThread() // the roots of the control groups are this thread's, and its children's
	if err := furnish(dir, command[0]); err != nil {
		return err
	}
	// Where Debian's ordinary users do not look, there are iptables, docker-proxy and others.
	if err := os.Setenv("PATH", os.Getenv("PATH")+":/usr/sbin:/sbin"); err != nil {
		return err
	}
	if err := startEngine(engine, filepath.Join(dir, "daemon.json")); err != nil {
		return err
	}
	ready := make(chan error, 1)
	go func() { ready <- engineAnswers(engine) }()
	if err := <-ready; err != nil {
		log, _ := os.ReadFile(engineLog)
		return fmt.Errorf("%w\n%s", err, log[max(0, len(log)-4096):])
	}
	child, err := start(command, &syscall.ProcAttr{Env: os.Environ(), Files: []uintptr{0, 1, 2}, Sys: rightsOf(caller)})
	if err != nil {
		return err
	}
	signals := make(chan os.Signal, 4)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGQUIT, syscall.SIGHUP)
	go func() {
		for s := range signals {
			_ = syscall.Kill(child, s.(syscall.Signal)) // it may have ended
		}
	}()
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, 0, nil)
		switch {
		case errors.Is(err, syscall.EINTR) || pid != child && err == nil:
		case err != nil:
			return fmt.Errorf("wait for %s: %w", command[0], err)
		case status.Signaled():
			os.Exit(128 + int(status.Signal()))
		default:
			os.Exit(status.ExitStatus())
		}
	}
}

const engineLog = "/var/log/dockerd.log"

func startEngine(engine engineChoice, configuration string) error {
	if err := os.WriteFile(configuration, engine.configuration(), 0o644); err != nil {
		return err
	}
	log, err := os.OpenFile(engineLog, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	_, err = start([]string{"dockerd", "--config-file", configuration},
		&syscall.ProcAttr{Env: os.Environ(), Files: []uintptr{log.Fd(), log.Fd(), log.Fd()}, Sys: &syscall.SysProcAttr{Setsid: true}})
	return err
}

// start starts a program without waiting for it: the one loop that waits for everybody does.
func start(command []string, how *syscall.ProcAttr) (int, error) {
	path, err := exec.LookPath(command[0])
	if err != nil {
		return 0, fmt.Errorf("%s is not installed: run `make deps`", command[0])
	}
	pid, err := syscall.ForkExec(path, command, how)
	if err != nil {
		return 0, fmt.Errorf("start %s: %w", path, err)
	}
	return pid, nil
}

func engineAnswers(engine engineChoice) error {
	client := http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", "/run/docker.sock")
	}}}
	defer client.CloseIdleConnections()
	for deadline := time.Now().Add(engineTimeout); ; time.Sleep(50 * time.Millisecond) {
		answer, err := client.Get("http://docker/info")
		if err == nil {
			info, _ := io.ReadAll(answer.Body) // check refuses an incomplete one
			answer.Body.Close()
			if answer.StatusCode == http.StatusOK {
				return engine.check(info)
			}
			err = errors.New(answer.Status)
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("the Docker Engine of the new machine does not answer: %w", err)
		}
	}
}

// furnish gives the machine its directories, kernel file systems and loopback link.
func furnish(dir, program string) error {
	// First: systemd shares them with everybody.
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("keep mounts to ourselves: %w", err)
	}
	if err := chooseRestic(); err != nil {
		return err
	}
	if err := hideUselessKVM(); err != nil {
		return err
	}
	if err := enterGroups(filepath.Base(dir)); err != nil {
		return err
	}
	kept, err := needed(program)
	if err != nil {
		return err
	}
	if err := ownDirectories("/", dir, kept); err != nil {
		return err
	}
	if err := kernelFiles(); err != nil {
		return err
	}
	os.Unsetenv("XDG_RUNTIME_DIR") // it was in /run
	os.Unsetenv("DOCKER_HOST")
	loopback, err := netlink.LinkByName("lo")
	if err == nil {
		err = netlink.LinkSetUp(loopback)
	}
	if err != nil {
		return fmt.Errorf("loopback link: %w", err)
	}
	return nil
}

// kernelFiles mounts what the kernel tells of the new namespaces in place of what it tells of the
// old ones.
func kernelFiles() error {
	if err := unix.Mount("proc", "/proc", "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil {
		return fmt.Errorf("mount /proc: %w", err)
	}
	// The other file systems below /sys go on to be there: the new one is mounted beside, and they
	// are moved onto it.
	below, err := filepath.Glob("/sys/fs/cgroup")
	if err != nil || len(below) == 0 {
		return fmt.Errorf("there is no %s: %w", groupRoot, errors.Join(err, os.ErrNotExist))
	}
	const beside = "/run/sys"
	if err := os.Mkdir(beside, 0o755); err != nil {
		return err
	}
	if err := unix.Mount("sysfs", beside, "sysfs", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil {
		return fmt.Errorf("mount /sys: %w", err)
	}
	for _, path := range []string{"/fs/cgroup", "/kernel/security"} {
		if err := unix.Mount("/sys"+path, beside+path, "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
			return fmt.Errorf("keep /sys%s: %w", path, err)
		}
	}
	if err := unix.Mount(beside, "/sys", "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
		return fmt.Errorf("mount /sys: %w", err)
	}
	return errors.Join(unix.Unmount(beside, unix.MNT_DETACH), os.Remove(beside))
}
