package state

import (
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
)

// Suspension describes the machine that a suspended guest's memory belongs to. Its file is written
// after the memory, and removed before the guest runs again and changes the disk.
type Suspension struct {
	Machine     string           `json:"machine"` // the exact type
	Accelerator qemu.Accelerator `json:"accelerator"`
	Features    []string         `json:"features,omitempty"` // see supervisor.HostFeatures
	// as the machine was started, without later edits
	VM     ccloudvm.VM      `json:"vm"`
	Shares []ccloudvm.Share `json:"shares"`
	At     time.Time        `json:"at"`
	// its main RAM is in RAMFile (qemu.SplitRAM)
	Split bool `json:"split,omitempty"`
	// the machine maps that file, which others share, instead of copying it
	Mapped bool `json:"mapped,omitempty"`
	// the memory is, or once was, that of another instance (qemu.Machine.FormerNetwork)
	Woken     bool `json:"woken,omitempty"`
	VGA       bool `json:"vga,omitempty"`        // as in Run
	FreePages bool `json:"free_pages,omitempty"` // as in Run
	Guestd    bool `json:"guestd,omitempty"`     // as in Run
	Netstack  bool `json:"netstack,omitempty"`   // as in Run
	// the content of NamesFile, whose addresses the guest may remember
	Names string `json:"names,omitempty"`
}

// A Checkpoint describes the memory that was saved with a snapshot. Its file is written last.
type Checkpoint struct {
	Suspension
	// Disk is when the disk's snapshot was created. Earlier releases know nothing of the memory,
	// and may have replaced that snapshot by another of the same name.
	Disk       time.Time `json:"disk"`
	SharePorts int       `json:"share_ports"`
}

// SnapshotPath returns the path of the directory with a snapshot's memory, or of a file in it.
func (l Layout) SnapshotPath(name, snapshot string, file ...string) string {
	return filepath.Join(append([]string{l.Dir(name), "snapshots", snapshot}, file...)...)
}

// Suspension describes the saved memory of a suspended instance.
func (l Layout) Suspension(name string) (s Suspension, suspended bool) {
	err := ReadJSON(l.File(name, SuspendedFile), &s)
	return s, err == nil
}

// Forget removes a suspended guest's memory.
func (l Layout) Forget(name string) error {
	for _, file := range []string{SuspendedFile, MemoryFile, RAMFile} {
		if err := os.Remove(l.File(name, file)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return nil
}

// StateLimit is how long a guest's memory may take to save or load, at 20 MiB/s.
func StateLimit(mib int) time.Duration { return time.Minute + time.Duration(mib)*50*time.Millisecond }
