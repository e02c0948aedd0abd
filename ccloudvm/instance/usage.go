package instance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/image"
)

// Usage is an item that takes up disk space.
type Usage struct {
	What   string   `json:"what"` // instance, layer, image or downloads
	Name   string   `json:"name"`
	Bytes  int64    `json:"bytes"`
	UsedBy []string `json:"used_by"` // the instances that need it
	Path   string   `json:"path"`

	image image.Stored // in the cache
	base  string       // a hard link to image, if both are set
	layer string
}

// Disk lists what takes up disk space: instances, layers, images and the downloads of workloads.
func (m *Manager) Disk(store *image.Store) ([]Usage, error) {
	names, err := m.Names()
	if err != nil {
		return nil, err
	}
	var list []Usage
	for _, name := range names {
		dir := m.Layout.Dir(name)
		bytes := image.DiskUsage(dir) - image.DiskUsage(m.Layout.file(name, setUpDisk)) // a hard link
		list = append(list, Usage{What: "instance", Name: name, Bytes: bytes, UsedBy: []string{}, Path: dir})
	}
	layers := m.Layout.Layers().List()
	needed, err := m.layerUsers(names, layers)
	if err != nil {
		return nil, err
	}
	for _, l := range layers {
		dir := m.Layout.Layers().Path(l.Name)
		list = append(list, Usage{What: "layer", Name: cmp.Or(l.Workload, "half-made"), Bytes: image.DiskUsage(dir), UsedBy: append([]string{}, needed[l.Name]...), Path: dir, layer: l.Name})
	}
	images, err := m.imageUsage(store, names)
	if err != nil {
		return nil, err
	}
	list = append(list, images...)
	downloads := filepath.Join(m.Layout.Cache, "downloads")
	if _, err := os.Stat(downloads); err == nil {
		list = append(list, Usage{What: "downloads", Name: "of workloads", Bytes: image.DiskUsage(downloads), UsedBy: []string{}, Path: downloads})
	}
	return list, nil
}

// imageUsage lists cached images and bases. A base that is a hard link to a cached image takes no
// space of its own, and shares its row.
func (m *Manager) imageUsage(store *image.Store, names []string) ([]Usage, error) {
	users, err := m.baseUsers(names)
	if err != nil {
		return nil, err
	}
	cached, err := store.List()
	if err != nil {
		return nil, err
	}
	var list []Usage
	for _, img := range cached {
		list = append(list, Usage{What: "image", Name: img.Name, Bytes: img.Bytes, UsedBy: append([]string{}, users[img.Path]...), Path: img.Path, image: img})
	}
	bases := m.Layout.bases()
	for _, b := range bases.List() {
		dir := bases.Path(b.ID)
		used := append([]string{}, users[dir]...)
		if i := slices.IndexFunc(list, func(u Usage) bool { return u.image.Disk == b.Source.Disk }); i >= 0 && b.Cached() {
			list[i].UsedBy = append(list[i].UsedBy, used...)
			if sameInode(b.Source.Disk, bases.Image(b.ID, b.Source).Disk) {
				list[i].base = b.ID
				continue
			}
		}
		list = append(list, Usage{What: "image", Name: cmp.Or(b.Source.Name, b.ID), Bytes: image.DiskUsage(dir), UsedBy: used, Path: dir, base: b.ID})
	}
	return list, nil
}

func sameInode(a, b string) bool {
	first, _ := os.Stat(a)
	second, _ := os.Stat(b)
	return os.SameFile(first, second)
}

// PruneOptions says what Prune removes besides unused layers and base images.
type PruneOptions struct {
	Downloads bool // the downloads of workloads, and unused networks
	AllImages bool // also the images that bat and singlevm built
	DryRun    bool // remove nothing
}

// Prune removes what no instance needs, and returns what it removed or would remove.
func (m *Manager) Prune(ctx context.Context, store *image.Store, o PruneOptions) (removed []Usage, err error) {
	prune := func(names []string) error {
		for _, name := range names {
			if r, err := m.load(name); err == nil && !r.Complete && held(m.Layout.Dir(name)+lockSuffix) {
				return &ccloudvm.Error{Class: ccloudvm.ErrState, Text: fmt.Sprintf("%s is being created: try again when it is ready", name)}
			}
		}
		list, err := m.Disk(store)
		if err != nil {
			return err
		}
		for _, u := range list {
			// ccloudvm boots only those built images that come with a kernel.
			forClusters := u.image.Origin == image.Built && u.image.Kernel == ""
			if len(u.UsedBy) > 0 || u.What == "instance" || u.What == "downloads" && !o.Downloads || forClusters && !o.AllImages {
				continue
			}
			if !o.DryRun {
				if err := m.remove(store, u); err != nil {
					return hostError("cannot remove "+u.Path, err)
				}
			}
			removed = append(removed, u)
		}
		if !o.Downloads {
			return nil
		}
		networks, err := m.pruneNetworks(ctx, names, o.DryRun)
		for _, name := range networks {
			removed = append(removed, Usage{What: "network", Name: name, UsedBy: []string{}})
		}
		return err
	}
	err = m.Layout.bases().Locked(ctx, func() error { return m.allocate(ctx, prune) })
	return removed, err
}

func (m *Manager) remove(store *image.Store, u Usage) (err error) {
	switch u.What {
	case "layer":
		return m.Layout.Layers().Remove(u.layer)
	case "downloads":
		return os.RemoveAll(u.Path)
	}
	if u.image.Path != "" {
		err = store.Remove(u.image)
	}
	if u.base != "" {
		err = errors.Join(err, m.Layout.bases().Remove(u.base))
	}
	return err
}
