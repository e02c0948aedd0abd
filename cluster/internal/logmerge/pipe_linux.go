package logmerge

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// awaitEmpty reports whether a pipe is empty after a pause. It fails if the reader has left data.
func awaitEmpty(pipe *os.File, pause time.Duration) (bool, error) {
	events := []unix.PollFd{{Fd: int32(pipe.Fd())}}
	_, _ = unix.Poll(events, int(pause.Milliseconds())) // a signal only shortens the pause
	unread, err := unix.IoctlGetInt(int(events[0].Fd), unix.TIOCINQ)
	if unread > 0 && events[0].Revents&unix.POLLERR != 0 {
		err = &os.PathError{Op: "write", Path: pipe.Name(), Err: unix.EPIPE}
	}
	return unread == 0, err
}
