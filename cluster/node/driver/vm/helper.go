package vm

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/child"
)

// helper is a QEMU without a guest. It is confined like a guest's, and ends with this process.
type helper struct {
	*qemu.Monitor
	kill   context.CancelFunc
	exited chan struct{}
}

// startHelper opens the disks at their paths, and hands them to a new helper.
func (d *Driver) startHelper(ctx context.Context, accelerator qemu.Kind, disks []qemu.Disk) (*helper, error) {
	conn, socket, err := socketPair()
	if err != nil {
		return nil, err
	}
	const first = 3 // descriptor of exec.Cmd.ExtraFiles
	files, described := []*os.File{socket}, qemu.Helper{Accelerator: accelerator, MonitorFD: first}
	open := func(path string, flag int) string {
		file, failed := os.OpenFile(path, flag, 0)
		err = errors.Join(err, failed)
		fd := first + len(files)
		files, described.FDs = append(files, file), append(described.FDs, fd)
		return qemu.FD(fd)
	}
	for _, one := range disks {
		flag := os.O_RDWR
		if one.ReadOnly {
			flag = os.O_RDONLY
		}
		if one.Path = open(one.Path, flag); one.Backing != nil {
			one.Backing = &qemu.Backing{Path: open(one.Backing.Path, os.O_RDONLY), Format: one.Backing.Format}
		}
		described.Disks = append(described.Disks, one)
	}
	if err != nil {
		closeAll(files)
		return nil, errors.Join(err, conn.Close())
	}
	// Changing the user clears the signal that child.Tie has asked for.
	line := slices.Concat(as(UserOf(rand.Text()), accelerator), []string{"--pdeathsig=KILL", d.arch.QEMU}, described.Args())
	life, kill := context.WithCancel(context.WithoutCancel(ctx))
	command := exec.CommandContext(life, line[0], line[1:]...)
	var said firstBytes
	command.ExtraFiles, command.Stderr = files, &said
	h := &helper{kill: kill, exited: make(chan struct{})}
	var ended error
	go func() {
		defer close(h.exited)
		defer child.Tie(command)()
		ended = command.Start()
		if closeAll(files); ended == nil {
			ended = command.Wait()
		}
	}()
	limited, cancel := context.WithTimeout(ctx, d.Scaled(startWait))
	defer cancel()
	if h.Monitor, err = qemu.Connect(limited, conn); err != nil {
		kill()
		<-h.exited
		return nil, fmt.Errorf("%w: start QEMU: %w: %s", cluster.ErrUnavailable, errors.Join(err, ended), strings.TrimSpace(string(said)))
	}
	return h, nil
}

// quit ends the helper after it has written its caches to the disks.
func (h *helper) quit(ctx context.Context) error {
	if err := h.Quit(ctx); err != nil && !errors.Is(err, qemu.ErrDisconnected) {
		return err
	}
	select {
	case <-h.exited:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// end kills the helper, and waits for it.
func (h *helper) end() {
	h.kill()
	<-h.exited
	h.Close()
}

// firstBytes keeps the beginning of a program's output.
type firstBytes []byte

func (b *firstBytes) Write(data []byte) (int, error) {
	const limit = 2048
	*b = append(*b, data[:min(len(data), limit-len(*b))]...)
	return len(data), nil
}
