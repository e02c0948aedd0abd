package disks

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/base"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/child"
)

// diskLimit bounds work on a disk that may copy all of it.
const diskLimit = time.Hour

// DiskNode is QEMU's block node name for an instance's own disk.
const DiskNode = "disk0"

// Inspect describes an instance's disk, also while QEMU has it open.
func (s Store) Inspect(name string) (Info, error) {
	info, err := ReadInfo(s.Layout.File(name, state.DiskFile))
	if err != nil {
		return info, ccloudvm.HostError("cannot read the disk of "+name, err)
	}
	return info, nil
}

// Change runs a qemu-img command on the disk of an instance that is not running. Neither ^C nor
// the end of this process interrupts it: a half-restored snapshot would be a corrupt disk.
func (s Store) Change(ctx context.Context, r *state.Record, command []string, operands ...string) error {
	if err := s.Check(ctx, r); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), diskLimit)
	defer cancel()
	cmd := exec.CommandContext(ctx, "qemu-img", slices.Concat(command, []string{"--", s.Layout.File(r.Name, state.DiskFile)}, operands)...)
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

// Overlay creates an empty disk on top of another one, which may be in use. The new disk has the
// given size, or the backing file's if that is larger.
func Overlay(ctx context.Context, below, path string, gib int) error {
	least, err := ReadInfo(below)
	if err != nil {
		return err
	}
	_, err = qemuImg(ctx, "create", "-q", "-u", "-f", "qcow2", "-F", "qcow2", "-b", below, "-o", "lazy_refcounts=on", "--", path, fmt.Sprint(max(int64(gib)<<30, least.Bytes)))
	return err
}

// GiB rounds a size up to whole GiB.
func GiB(bytes int64) int { return int((bytes + 1<<30 - 1) >> 30) }

// Check must precede every use of the disk of an instance that is not running. It refuses a
// base that is missing or differs from the one that the disk was created on.
func (s Store) Check(ctx context.Context, r *state.Record) error {
	if err := s.Migrate(ctx, r); err != nil || r.Base == "" {
		return err
	}
	bases := s.Layout.Bases()
	err := bases.Check(ctx, r.Base, r.Image)
	if err != nil {
		err = bases.Locked(ctx, func() error { return s.repairBase(ctx, r) })
	}
	if err == nil {
		err = s.relink(ctx, r)
	}
	var file *fs.PathError
	switch {
	case err == nil || ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.Is(err, base.ErrChanged) && errors.As(err, &file):
		return lostBase(r, file.Path, "has changed, and using it would corrupt the disk")
	case errors.Is(err, fs.ErrNotExist) && errors.As(err, &file):
		return lostBase(r, file.Path, "is missing")
	}
	return ccloudvm.HostError("cannot open the disk of "+r.Name, err)
}
