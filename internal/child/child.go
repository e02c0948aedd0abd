// Package child ties a program to the process that runs it. An orphan would hold a disk's lock, or
// write into a directory that the next process removes or fills.
package child

import (
	"os/exec"
	"runtime"
	"syscall"
)

// Tie makes a command end with this process, even after kill -9. Run the command in the same
// goroutine, and call release when it has ended: the kernel kills it when the thread ends that
// started it (prctl(2), PR_SET_PDEATHSIG), so Tie keeps that thread.
func Tie(command *exec.Cmd) (release func()) {
	runtime.LockOSThread()
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return runtime.UnlockOSThread
}
