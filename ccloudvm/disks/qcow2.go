package disks

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"os"
	"time"
)

// This file reads the header and the snapshot table of qcow2 files (QEMU's docs/interop/qcow2.rst).
// Running qemu-img for each file would slow down every start.

// Info describes a qcow2 file.
type Info struct {
	Bytes     int64  // the virtual size
	Backing   string // the name of the backing file, or ""
	DataFile  bool   // its data is in another file
	Snapshots []Snapshot
}

// A Snapshot is an internal snapshot.
type Snapshot struct {
	ID, Name string
	Created  time.Time
	Bytes    int64 // the virtual size, or 0 if it is unknown
}

// GiB is the disk's size, rounded up.
func (i Info) GiB() int { return GiB(i.Bytes) }

// QEMU's limits.
const maxBackingName, maxSnapshots, maxExtraData = 1023, 65536, 1024

// ReadInfo describes a qcow2 file, also while QEMU has it open.
func ReadInfo(path string) (Info, error) {
	f, err := os.Open(path)
	if err != nil {
		return Info{}, err
	}
	defer f.Close()
	var header struct {
		Magic, Version      uint32
		Offset              int64
		Length, ClusterBits uint32
		Size                int64
		_                   [28]byte
		Snapshots           uint32
		Table               int64
		Incompatible        uint64
	}
	damaged := fmt.Errorf("%s is damaged: restore it from a backup", path)
	if binary.Read(f, binary.BigEndian, &header) != nil || header.Magic != 0x514649fb || header.Length > maxBackingName || header.Snapshots > maxSnapshots {
		return Info{}, damaged
	}
	name := make([]byte, header.Length)
	if _, err := f.ReadAt(name, header.Offset); err != nil {
		return Info{}, damaged
	}
	info := Info{Bytes: header.Size, Backing: string(name), DataFile: header.Version > 2 && header.Incompatible&(1<<2) != 0}
	table := bufio.NewReader(io.NewSectionReader(f, header.Table, math.MaxInt32))
	for range header.Snapshots {
		s, ok := readSnapshot(table)
		if !ok {
			return Info{}, damaged
		}
		info.Snapshots = append(info.Snapshots, s)
	}
	return info, nil
}

func readSnapshot(table *bufio.Reader) (_ Snapshot, ok bool) {
	var entry struct {
		_                    [12]byte
		ID, Name             uint16
		Seconds, Nanoseconds uint32
		_                    [12]byte
		Extra                uint32
	}
	if binary.Read(table, binary.BigEndian, &entry) != nil || entry.Extra > maxExtraData {
		return Snapshot{}, false
	}
	rest := make([]byte, int(entry.Extra)+int(entry.ID)+int(entry.Name))
	if _, err := io.ReadFull(table, rest); err != nil {
		return Snapshot{}, false
	}
	_, _ = table.Discard(-len(rest) & 7) // the last entry may lack its padding
	extra, names := rest[:entry.Extra], string(rest[entry.Extra:])
	s := Snapshot{ID: names[:entry.ID], Name: names[entry.ID:], Created: time.Unix(int64(entry.Seconds), int64(entry.Nanoseconds))}
	if len(extra) >= 16 {
		s.Bytes = int64(binary.BigEndian.Uint64(extra[8:]))
	}
	return s, true
}
