package image

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"time"

	"github.com/ciaocloud/ciao/internal/child"
)

// Info describes a disk image.
type Info struct {
	Format       string `json:"format"`
	VirtualBytes int64  `json:"virtual-size"`
	ActualBytes  int64  `json:"actual-size"`
	Backing      string `json:"backing-filename"`

	Specific struct {
		Data struct {
			DataFile string `json:"data-file"`
		} `json:"data"`
	} `json:"format-specific"`
}

// toolLimit bounds a call of qemu-img that moves no data.
const toolLimit = 30 * time.Second

// Inspect describes the disk image at path. One that refers to other files (a backing file, an
// external data file), or that is neither qcow2 nor raw, is refused with [ErrUnsafe]: it could make
// QEMU read any file of the user. The format comes from the file's first bytes alone, so a "raw"
// image cannot pose as another format later.
func Inspect(ctx context.Context, path string) (Info, error) {
	format, err := sniff(path)
	if err != nil {
		return Info{}, err
	}
	if hasDataFile(path) {
		return Info{}, fmt.Errorf("%w: %s keeps its data in another file", ErrUnsafe, path)
	}
	out, err := tool(ctx, "info", "--output=json", "-f", format, "--", path)
	if err != nil {
		return Info{}, err
	}
	var info Info
	if err := json.Unmarshal(out, &info); err != nil {
		return Info{}, fmt.Errorf("read qemu-img's output: %w", err)
	}
	switch {
	case info.Backing != "":
		return info, fmt.Errorf("%w: %s is an overlay of %q", ErrUnsafe, path, info.Backing)
	case info.Specific.Data.DataFile != "":
		return info, fmt.Errorf("%w: %s keeps its data in %q", ErrUnsafe, path, info.Specific.Data.DataFile)
	}
	return info, nil
}

// hasDataFile reads the feature bit for an external data file from a qcow2 header. Before the fix
// for CVE-2024-4467, even `qemu-img info` opened that file.
func hasDataFile(path string) bool {
	const version, features, dataFile = 7, 79, 1 << 2 // the low bytes of big-endian fields
	format, head, _ := identify(path)
	return format.name == "qcow2" && len(head) > features && head[version] >= 3 && head[features]&dataFile != 0
}

// Check is Inspect, and also finds an image that is damaged, such as one that was cut short: it
// would read as zeros from there on.
func Check(ctx context.Context, path string) error {
	info, err := Inspect(ctx, path)
	if err != nil || info.Format == "raw" { // a raw image has nothing that could be wrong
		return err
	}
	_, err = tool(ctx, "check", "-q", "-f", info.Format, "--", path)
	var exit *exec.ExitError
	if errors.As(err, &exit) && exit.ExitCode() == onlyLeaks {
		return nil
	}
	return err
}

// onlyLeaks is the exit code of qemu-img check for an image with space that nothing uses.
const onlyLeaks = 3

// Overlay makes at path a writable qcow2 disk on top of an image, of at least so many bytes. It
// takes milliseconds and no space. The image must stay where it is for as long as the overlay is
// used.
func Overlay(ctx context.Context, base Image, path string, bytes int64) error {
	info, err := Inspect(ctx, base.Disk)
	if err != nil {
		return err
	}
	bytes = max(info.VirtualBytes, bytes)
	// -F: QEMU since 6.1 refuses to guess the format of a backing file, and guessing would trust
	// the guest.
	_, err = tool(ctx, "create", "-q", "-f", "qcow2", "-F", base.Format, "-b", base.Disk,
		"-o", "lazy_refcounts=on", "--", path, fmt.Sprint(bytes))
	return err
}

// tool runs a qemu-img command that moves no data.
func tool(ctx context.Context, args ...string) ([]byte, error) {
	return toolWithin(ctx, toolLimit, args...)
}

func toolWithin(ctx context.Context, limit time.Duration, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, "qemu-img", args...)
	cmd.WaitDelay = time.Second
	out, err := child.Output(ctx, cmd)
	switch {
	case errors.Is(err, exec.ErrNotFound):
		return nil, fmt.Errorf("%w: qemu-img (run `ccloudvm setup`)", ErrTools)
	case err != nil:
		return nil, fmt.Errorf("qemu-img %s: %w", args[0], err)
	}
	return out, nil
}
