package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"strings"
	"syscall"
)

// firstProcess is the name by which testmachine calls itself in the new namespaces.
const firstProcess = "testmachine-init"

// callerOption has the command run by whose home the environment names.
const callerOption = "--caller"

// imageOption only builds the image tiny for an architecture, which a test machine cannot do
// because it has no network access.
const imageOption = "--image"

func main() {
	if os.Args[0] == firstProcess {
		fail(begin(os.Args[1], os.Args[2:]))
	}
	if len(os.Args) == 3 && os.Args[1] == imageOption {
		if err := makeImage(os.Args[2]); err != nil {
			fail(err)
		}
		return
	}
	if command := commandOf(os.Args[1:]); len(command) == 0 || strings.HasPrefix(command[0], "-") {
		fail(errors.New("usage: testmachine [" + callerOption + "] COMMAND [ARGUMENT…], or testmachine " + imageOption + " ARCHITECTURE"))
	}
	if os.Geteuid() != 0 {
		fail(errors.New("namespaces and an engine of its own need root: run it with sudo"))
	}
	if err := enterScope(); err != nil {
		fail(err)
	}
	code, err := run(os.Args[1:])
	if err != nil {
		fail(err)
	}
	os.Exit(code)
}

// commandOf is the command behind the option.
func commandOf(words []string) []string {
	if len(words) > 0 && words[0] == callerOption {
		return words[1:]
	}
	return words
}

func fail(err error) {
	fmt.Fprintln(os.Stderr, "testmachine:", err)
	os.Exit(125) // as docker(1) where its own part failed
}

// run makes the machine, has it run the command, and removes it.
func run(command []string) (code int, err error) {
	if err := makeImage(""); err != nil {
		fmt.Fprintf(os.Stderr, "testmachine: there will be no image for virtual machines: %v\n", err)
	}
	place, err := newPlace()
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, place.remove()) }()

	first := exec.Command("/proc/self/exe", append([]string{place.dir}, command...)...)
	first.Args[0] = firstProcess
	first.Stdin, first.Stdout, first.Stderr = os.Stdin, os.Stdout, os.Stderr
	first.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWPID | syscall.CLONE_NEWNET | syscall.CLONE_NEWUTS,
		Pdeathsig:  syscall.SIGKILL, // the kernel ends all others with the first one
	}
	runtime.LockOSThread() // the signal comes when the thread that started the process ends
	defer runtime.UnlockOSThread()
	signals := make(chan os.Signal, 4)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGQUIT, syscall.SIGHUP)
	if err := first.Start(); err != nil {
		return 0, fmt.Errorf("start in new namespaces: %w", err)
	}
	go func() {
		for s := range signals {
			_ = first.Process.Signal(s) // it may have ended
		}
	}()
	if err := first.Wait(); first.ProcessState == nil {
		return 0, err
	}
	return first.ProcessState.ExitCode(), nil
}
