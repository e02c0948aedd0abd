package disks

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/layer"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
)

// layerUsers are the instances that need each layer, directly or below another one.
func (s Store) layerUsers(names []string, layers []layer.Layer) (map[string][]string, error) {
	below := map[string]string{}
	for _, l := range layers {
		below[l.Name] = l.Below
	}
	users := map[string][]string{}
	for _, name := range names {
		r, err := s.Layout.Load(name)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, ccloudvm.ErrNotFound) { // it has no disk yet, or no more
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("cannot tell which layers are in use: %w", err)
		}
		tops := []string{r.Layer}
		for _, snapshot := range r.Snapshots {
			tops = append(tops, snapshot.Layer)
		}
		for _, top := range tops {
			for at := top; at != "" && !slices.Contains(users[at], name); at = below[at] {
				users[at] = append(users[at], name)
			}
		}
	}
	for _, l := range layers {
		if len(users[l.Name]) == 0 && s.Layout.Layers().Making(l) {
			users[l.Name] = []string{"(being saved)"}
		}
	}
	return users, nil
}

// WithLayers runs work while no other process chooses, adds or removes a layer.
func (s Store) WithLayers(ctx context.Context, work func(layer.Store) error) error {
	return s.Layout.Allocate(ctx, func([]string) error { return work(s.Layout.Layers()) })
}

// SweepLayers removes the layers that are no longer worth keeping.
func (s Store) SweepLayers(ctx context.Context) error {
	return s.Layout.Allocate(ctx, func(names []string) error {
		store := s.Layout.Layers()
		users, err := s.layerUsers(names, store.List())
		if err != nil {
			return err
		}
		return store.Sweep(users)
	})
}

// SplitMemory moves the main RAM out of the RAM snapshot in dir, so that VMs can map it. After an
// error, the snapshot is unchanged.
func SplitMemory(ctx context.Context, dir string) (err error) {
	var files [3]*os.File
	for i, name := range []string{layer.MemoryFile, layer.DevicesFile, layer.RAMFile} {
		path := filepath.Join(dir, name)
		if files[i], err = os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600); err != nil {
			return err
		}
		defer func() {
			files[i].Close()
			if isOriginal := i == 0; isOriginal == (err == nil) {
				os.Remove(path)
			}
		}()
	}
	whole, devices, ram := files[0], files[1], files[2]
	// The size of a sparse file does not show whether a crash of the host has lost its data.
	return errors.Join(qemu.SplitRAM(ctx, devices, ram, whole), ram.Sync(), devices.Sync())
}
