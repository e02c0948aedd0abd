package instance

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/internal/child"
)

// diskLimit bounds work on a disk that may copy all of it.
const diskLimit = time.Hour

// diskNode is QEMU's block node name for an instance's own disk.
const diskNode = "disk0"

// diskInfo is what qemu-img reports about an instance's disk.
type diskInfo struct {
	Bytes     int64 `json:"virtual-size"`
	Snapshots []struct {
		ID, Name string
		Seconds  int64 `json:"date-sec"`
	}
}

// gib is the disk's size, rounded up.
func (i diskInfo) gib() int { return GiB(i.Bytes) }

// diskInfo describes an instance's disk, also while QEMU has it open.
func (m *Manager) diskInfo(ctx context.Context, name string) (diskInfo, error) {
	info, err := readDisk(ctx, m.Layout.file(name, diskFile))
	if err != nil {
		return info, hostError("cannot read the disk of "+name, err)
	}
	return info, nil
}

func readDisk(ctx context.Context, path string) (info diskInfo, err error) {
	out, err := qemuImg(ctx, "info", "-U", "--output=json", "-f", "qcow2", "--", path)
	if err != nil {
		return info, err
	}
	return info, json.Unmarshal(out, &info)
}

// changeDisk runs a qemu-img command on the disk of an instance that is not running. Neither ^C nor
// the end of this process interrupts it: a half-restored snapshot would be a corrupt disk.
func (m *Manager) changeDisk(ctx context.Context, r *Record, command []string, operands ...string) error {
	if err := m.checkDisk(ctx, r); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), diskLimit)
	defer cancel()
	cmd := exec.CommandContext(ctx, "qemu-img", slices.Concat(command, []string{"--", m.Layout.file(r.Name, diskFile)}, operands)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	_, err := qemuImgOutput(ctx, cmd)
	return err
}

// qemuImg runs qemu-img and returns its output.
func qemuImg(ctx context.Context, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, diskLimit)
	defer cancel()
	return qemuImgOutput(ctx, exec.CommandContext(ctx, "qemu-img", args...))
}

func qemuImgOutput(ctx context.Context, cmd *exec.Cmd) ([]byte, error) {
	out, err := child.Output(ctx, cmd)
	switch {
	case err == nil, ctx.Err() != nil:
		return out, err
	case child.Stderr(err) != "":
		return nil, errors.New(strings.TrimPrefix(child.Stderr(err), "qemu-img: "))
	}
	return nil, fmt.Errorf("qemu-img %s: %w", cmd.Args[1], err)
}

// overlay creates an empty disk on top of another one, which may be in use. The new disk has the
// given size, or the backing file's if that is larger.
func overlay(ctx context.Context, below, path string, gib int) error {
	base, err := readDisk(ctx, below)
	if err != nil {
		return err
	}
	_, err = qemuImg(ctx, "create", "-q", "-u", "-f", "qcow2", "-F", "qcow2", "-b", below, "-o", "lazy_refcounts=on", "--", path, fmt.Sprint(max(int64(gib)<<30, base.Bytes)))
	return err
}

// GiB rounds a size up to whole GiB.
func GiB(bytes int64) int { return int((bytes + 1<<30 - 1) >> 30) }
