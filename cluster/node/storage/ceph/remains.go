package ceph

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
)

// This file handles the mappings of a node whose launcher is not running.

func mappingsOf(mark string) (all []mapping, err error) {
	entries, err := os.ReadDir(filepath.Join(mappingsRoot, mark))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, entry := range entries {
		all = append(all, mapping(filepath.Join(mappingsRoot, mark, entry.Name())))
	}
	return all, cluster.Wrap(err, "list the mounted volumes")
}

// SignalMappers sends a signal to the storage daemons of the node with a mark.
func SignalMappers(mark string, signal unix.Signal) error {
	all, err := mappingsOf(mark)
	for _, m := range all {
		err = errors.Join(err, daemonOf(m).Signal(signal))
	}
	return err
}

// flushLimit is how long the removal of a node waits for Ceph.
const flushLimit = 30 * time.Second

// FlushMounts flushes the volumes of the node with a mark. It aborts the I/O of those that hang, so
// that their instances can be killed.
func FlushMounts(ctx context.Context, mark string) error {
	return eachMapping(ctx, mark, func(ctx context.Context, m mapping) error {
		if m.mounted() && abandonable(ctx, func() error { return m.sync(ctx) }) != nil {
			m.abort()
		}
		return nil
	})
}

// RemoveMounts unmounts the volumes of the node with a mark, after its instances have ended. Their
// data stays in Ceph.
func RemoveMounts(ctx context.Context, mark string) error {
	err := errors.Join(FlushMounts(ctx, mark), eachMapping(ctx, mark, func(ctx context.Context, m mapping) error {
		return cluster.Wrap(abandonable(ctx, func() error { return m.remove(ctx) }), "unmount %s", m.point())
	}))
	_, _ = os.Remove(filepath.Join(mappingsRoot, mark)), os.Remove(mappingsRoot) // unless they are in use
	return err
}

func eachMapping(ctx context.Context, mark string, do func(context.Context, mapping) error) error {
	ctx, cancel := context.WithTimeoutCause(ctx, flushLimit, fmt.Errorf("%w: Ceph does not answer; try again when it does, or reboot the machine", cluster.ErrTimeout))
	defer cancel()
	all, err := mappingsOf(mark)
	return errors.Join(err, each(all, func(m mapping) error { return do(ctx, m) }))
}
