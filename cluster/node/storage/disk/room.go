package disk

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/usage"
	"github.com/ciaocloud/ciao/internal/diskspace"
)

const roomEvery = 20 * time.Millisecond

// ErrNoRoom is the error of a copy that would fill its file system.
var ErrNoRoom = fmt.Errorf("%w: the node's disk has no room for the copy; delete snapshots or free some space there", cluster.ErrNoCapacity)

// Room estimates the bytes that a copy of a file needs. It may overwrite the target.
func Room(from, to string) int64 {
	var info syscall.Stat_t
	if CanClone(from, to) || syscall.Stat(from, &info) != nil {
		return 0
	}
	return info.Blocks * sectorSize
}

// Measure returns the size of the file that Convert would write.
func Measure(ctx context.Context, from, backing storage.File) (int64, error) {
	source, err := filename(from, backing)
	if err != nil {
		return 0, err
	}
	var size struct{ Required int64 }
	err = run(ctx, func(r io.Reader) error { return json.NewDecoder(r).Decode(&size) }, "measure", "--output=json", "-O", "qcow2", "--", source)
	return size.Required, err
}

// MeasureStream estimates the size of the file that Import would write. It reads r to its end.
func MeasureStream(r io.Reader) (size int64, err error) {
	buffer, zeros := make([]byte, clusterSize), make([]byte, clusterSize)
	for {
		n, err := io.ReadFull(r, buffer)
		if !bytes.Equal(buffer[:n], zeros[:n]) {
			size += clusterSize
		}
		if err == io.EOF || err == io.ErrUnexpectedEOF {
			return size, nil
		} else if err != nil {
			return 0, err
		}
	}
}

// WhileRoom calls write, and cancels it with ErrNoRoom before it fills the file system of a
// directory.
func WhileRoom(ctx context.Context, directory string, write func(context.Context) error) error {
	if err := CheckRoom(directory, 0); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		for tick := time.Tick(roomEvery); CheckRoom(directory, 0) == nil; {
			select {
			case <-ctx.Done():
				return
			case <-tick:
			}
		}
		cancel(ErrNoRoom)
	}()
	err := write(ctx)
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return ErrNoRoom
	}
	return err
}

// CheckRoom returns ErrNoRoom unless a directory's file system has the given number of bytes free
// in addition to its reserve, and some free inodes.
func CheckRoom(directory string, bytes int64) error {
	s, err := diskspace.Of(directory)
	if err != nil {
		return nil // the copy reports it
	}
	if s.Free-bytes < usage.Reserve(s.Size) || s.FreeInodes < usage.InodeReserve(s.Inodes) {
		return ErrNoRoom
	}
	return nil
}
