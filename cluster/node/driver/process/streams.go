package process

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"path"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// runc relays a command's streams through pipes of its own. It does not exit while a background
// child holds one of them open, and it forwards to the command the SIGPIPE that it gets when the
// command closes its input early. So, where possible, a shell connects the command directly to the
// driver's pipes, which it inherits as descriptors 3 to 5.
const (
	shell       = "/bin/sh"
	takeStreams = `exec "$@" <&3 >&4 2>&5 3<&- 4>&- 5>&-`
)

// outputWait is how long output is still relayed after a command has exited, if its children keep
// the output open. The Docker Engine waits just as long.
const outputWait = 2 * time.Second

// prefersShell reports whether to start a command through the shell, which may drop variables with
// names such as log.level. It does so anyway if the command is that shell, or has input.
func prefersShell(e driver.Execution, environment []string) bool {
	if e.Stdin != nil || len(e.Command) > 0 && path.Base(e.Command[0]) == "sh" {
		return true
	}
	return !slices.ContainsFunc(environment, func(variable string) bool { return !shellVariable.MatchString(variable) })
}

var shellVariable = lazyregexp.New(`^[A-Za-z_]\w*=`)

// run runs a command without a terminal. It waits neither for the end of the input nor for the
// command's children. If direct is set, the command begins with takeStreams.
func run(command *exec.Cmd, e driver.Execution, direct bool) error {
	var ours, theirs [3]*os.File
	closeAll := func(files *[3]*os.File) {
		for _, file := range files {
			_ = file.Close() // it may be nil or closed
		}
	}
	defer closeAll(&ours)
	defer closeAll(&theirs)
	for i := range ours {
		r, w, err := os.Pipe()
		if err != nil {
			return err
		}
		if ours[i], theirs[i] = r, w; i == 0 {
			ours[i], theirs[i] = w, r
		}
		// The command's user may reopen the pipe as /dev/stdout.
		if err := r.Chmod(0o666); err != nil {
			return err
		}
	}
	command.Stdout, command.Stderr = theirs[1], theirs[2]
	if e.Stderr == e.Stdout { // one pipe keeps the order, and needs no concurrent writes
		command.Stderr = theirs[1]
	}
	if direct {
		command.ExtraFiles = []*os.File{theirs[0], theirs[1], command.Stderr.(*os.File)}
	} else {
		command.Stdin = theirs[0]
	}
	if err := command.Start(); err != nil {
		return err
	}
	closeAll(&theirs)
	go func() { // it ends with the input, or with the command
		if e.Stdin != nil {
			_, _ = io.Copy(ours[0], e.Stdin)
		}
		_ = ours[0].Close()
	}()
	var relays sync.WaitGroup
	var errs [2]error
	relays.Go(func() { errs[0] = relay(e.Stdout, ours[1]) })
	if e.Stderr != e.Stdout {
		relays.Go(func() { errs[1] = relay(e.Stderr, ours[2]) })
	}
	err := command.Wait()
	for _, output := range ours[1:] {
		_ = output.SetReadDeadline(time.Now().Add(outputWait)) // its relay may have closed it
	}
	relays.Wait()
	if err != nil {
		return err
	}
	return errors.Join(errs[:]...)
}

// relay copies a pipe until its end or its deadline, and closes it. It also copies what the pipe
// holds at the deadline, so that a slow receiver loses nothing that the command itself wrote.
func relay(to io.Writer, pipe *os.File) error {
	defer pipe.Close()
	if to == nil {
		to = io.Discard
	}
	_, err := io.Copy(to, pipe)
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	raw, err := pipe.SyscallConn()
	if err != nil {
		return err
	}
	var rest []byte
	err = raw.Control(func(fd uintptr) {
		if size, err := unix.IoctlGetInt(int(fd), unix.TIOCINQ); err == nil {
			rest = make([]byte, size)
			size, _ = unix.Read(int(fd), rest) // it does not block
			rest = rest[:max(size, 0)]
		}
	})
	if err == nil && len(rest) > 0 {
		_, err = to.Write(rest)
	}
	return err
}
