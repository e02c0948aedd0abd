package instance

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// A file system with less than this left for ordinary users counts as full.
const (
	minFreeBytes  = 16 << 20
	minFreeInodes = 16
)

// spaceLimit bounds the check, which must not delay the status of a hung guest for long.
func spaceLimit(run state.Run) time.Duration { return run.Stretch(2 * time.Second) }

// CheckSpace returns an error if a guest reports that its root file system is full. It returns nil
// if the guest does not answer promptly.
func (m *Manager) CheckSpace(ctx context.Context, name string) error {
	r, run, err := m.loadRunning(name)
	if err != nil || !r.Complete {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, spaceLimit(run))
	defer cancel()
	g, err := m.reach(ctx, r, spaceLimit(run), nil)
	if err != nil {
		return nil
	}
	defer g.Close()
	return checkSpace(ctx, g, r, run)
}

func checkSpace(ctx context.Context, g *guestos.Guest, r *state.Record, run state.Run) error {
	ctx, cancel := context.WithTimeout(ctx, spaceLimit(run))
	defer cancel()
	var out guest.Output
	err := g.Run(ctx, guest.Command{Argv: []string{"stat", "-f", "-c", "%a %S %d %c", "/"}, Stdout: &out})
	if err != nil || !isFull(out.String()) {
		return nil
	}
	return ccloudvm.GuestError(nil, "the disk of %s is full: delete files in the guest and restart it, or run `%s`", r.Name, growCommand(r))
}

// ensureSpace is checkSpace for a guest that has just started. cloud-init crashes on a full file
// system before it can grow it, so ensureSpace does that, unless the workload configures growing.
func (m *Manager) ensureSpace(ctx context.Context, g *guestos.Guest, r *state.Record, run state.Run) error {
	full := checkSpace(ctx, g, r, run)
	if full == nil {
		return nil
	}
	config, _ := os.ReadFile(m.Layout.File(r.Name, state.UserDataFile))
	if bytes.Contains(config, []byte("growpart")) || bytes.Contains(config, []byte("resize_rootfs")) {
		return full
	}
	if guestos.GrowRoot(ctx, g, true) != nil {
		return full
	}
	return checkSpace(ctx, g, r, run)
}

// isFull interprets the output of checkSpace's command. Btrfs reports no inodes at all.
func isFull(stat string) bool {
	var freeBlocks, blockSize, freeInodes, inodes uint64
	_, err := fmt.Sscan(stat, &freeBlocks, &blockSize, &freeInodes, &inodes)
	return err == nil && (freeBlocks*blockSize < minFreeBytes || inodes > 0 && freeInodes < minFreeInodes)
}

func growCommand(r *state.Record) string {
	return fmt.Sprintf("ccloudvm edit %s --disk %dG", r.Name, 2*r.Spec.VM.DiskGiB)
}

// fullBeforeLogin is the advice for a booting guest that complains of a full disk on its console.
func fullBeforeLogin(r *state.Record) string {
	if r.Throwaway.Owned() {
		return r.Name + " reports a full disk: pass a larger --disk"
	}
	return fmt.Sprintf("%s reports a full disk: run `%s`, or delete files; %s", r.Name, growCommand(r), state.ConsoleHint(r.Name))
}
