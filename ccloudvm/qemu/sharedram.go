package qemu

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// QEMU reads every page when it saves or restores RAM, and reading a hole in shared memory
// allocates it. So we copy the RAM of a machine with [Machine.MemoryFD] ourselves, without its
// holes (ADR 125). The saved state is a list of extents, each followed by its data, then an empty
// extent, and then QEMU's stream.

type extent struct{ Offset, Length int64 }

// SaveShared is [Monitor.Save] for a machine with [Machine.MemoryFD]. ram is that file. The machine
// must have no virtiofs device.
func (m *Monitor) SaveShared(ctx context.Context, file, ram *os.File) error {
	if err := errors.Join(m.ignoreShared(ctx), m.Pause(ctx)); err != nil {
		return err
	}
	if err := packRAM(ctx, file, ram); err != nil {
		return fmt.Errorf("save the RAM: %w", err)
	}
	return m.save(ctx, file, false)
}

// RestoreShared is [Monitor.Restore] for a state that [Monitor.SaveShared] wrote.
func (m *Monitor) RestoreShared(ctx context.Context, file, ram *os.File) error {
	if err := m.ignoreShared(ctx); err != nil {
		return err
	}
	if err := unpackRAM(ctx, ram, file); err != nil {
		return fmt.Errorf("restore the RAM: %w", err)
	}
	return m.restore(ctx, file, false)
}

func (m *Monitor) ignoreShared(ctx context.Context) error {
	capabilities := []map[string]any{{"capability": "x-ignore-shared", "state": true}}
	return m.Execute(ctx, "migrate-set-capabilities", map[string]any{"capabilities": capabilities}, nil)
}

// eachExtent calls visit for each part of a file that is not a hole.
func eachExtent(ctx context.Context, file *os.File, visit func(extent) error) error {
	for end := int64(0); ctx.Err() == nil; {
		start, err := file.Seek(end, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) { // only a hole is left
			return nil
		}
		if err == nil {
			end, err = file.Seek(start, unix.SEEK_HOLE)
		}
		if err == nil {
			err = visit(extent{start, end - start})
		}
		if err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

func packRAM(ctx context.Context, to io.Writer, ram *os.File) error {
	err := eachExtent(ctx, ram, func(e extent) error {
		if err := binary.Write(to, binary.BigEndian, e); err != nil {
			return err
		}
		_, err := io.Copy(to, io.NewSectionReader(ram, e.Offset, e.Length))
		return err
	})
	if err != nil {
		return err
	}
	return binary.Write(to, binary.BigEndian, extent{})
}

func unpackRAM(ctx context.Context, ram *os.File, from io.Reader) error {
	for ctx.Err() == nil {
		var e extent
		if err := binary.Read(from, binary.BigEndian, &e); err != nil || e.Length == 0 {
			return err
		}
		if _, err := io.CopyN(io.NewOffsetWriter(ram, e.Offset), from, e.Length); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}
