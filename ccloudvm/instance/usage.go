package instance

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/image"
)

// Usage is something of the user's that takes room on the disk.
type Usage struct {
	What  string `json:"what"` // instance, layer, image or downloads
	Name  string `json:"name"`
	Bytes int64  `json:"bytes"`
	// the instances that need it
	UsedBy []string `json:"used_by"`
	Path   string   `json:"path"`

	image image.Stored
	layer string
}

// Disk lists what takes room on the disk: instances, the layers and images that their disks lie on,
// and the downloads of workloads.
func (m *Manager) Disk(store *image.Store) ([]Usage, error) {
	names, err := m.Names()
	if err != nil {
		return nil, err
	}
	var list []Usage
	users := map[string][]string{}
	for _, name := range names {
		dir := m.Layout.Dir(name)
		bytes := image.DiskUsage(dir) - image.DiskUsage(m.Layout.file(name, setUpDisk)) // a second name
		list = append(list, Usage{What: "instance", Name: name, Bytes: bytes, UsedBy: []string{}, Path: dir})
		if r, err := m.load(name); err == nil {
			users[r.Image.Disk] = append(users[r.Image.Disk], name)
			for _, s := range r.Shares { // an image for the guest's own machines
				users[s.Path] = append(users[s.Path], name)
			}
		}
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
	images, err := store.List()
	if err != nil {
		return nil, err
	}
	for _, img := range images {
		used := append(append([]string{}, users[img.Disk]...), users[filepath.Dir(img.Disk)]...)
		list = append(list, Usage{What: "image", Name: img.Name, Bytes: img.Bytes, UsedBy: used, Path: img.Path, image: img})
	}
	downloads := filepath.Join(m.Layout.Cache, "downloads")
	if _, err := os.Stat(downloads); err == nil {
		list = append(list, Usage{What: "downloads", Name: "of workloads", Bytes: image.DiskUsage(downloads), UsedBy: []string{}, Path: downloads})
	}
	return list, nil
}

// Prune removes layers and images that no instance needs, and with all the downloads of workloads
// and networks that nobody is in, too: what can be had again. It returns what it removed, or would
// remove.
func (m *Manager) Prune(ctx context.Context, store *image.Store, all, dryRun bool) (removed []Usage, err error) {
	err = m.allocate(ctx, func(names []string) error {
		for _, name := range names {
			if r, err := m.load(name); err == nil && !r.Complete && held(m.Layout.Dir(name)+lockSuffix) {
				return &ccloudvm.Error{Class: ccloudvm.ErrState, Text: fmt.Sprintf("%s is being created and may need them: wait until that is done", name)}
			}
		}
		list, err := m.Disk(store)
		if err != nil {
			return err
		}
		for _, u := range list {
			switch {
			case len(u.UsedBy) > 0 || u.What == "instance" || u.What == "downloads" && !all:
				continue
			case dryRun:
			case u.What == "image":
				err = store.Remove(u.image)
			case u.What == "layer":
				err = m.Layout.Layers().Remove(u.layer)
			default:
				err = os.RemoveAll(u.Path)
			}
			if err != nil {
				return hostError("cannot remove "+u.Path, err)
			}
			removed = append(removed, u)
		}
		if !all {
			return nil
		}
		networks, err := m.pruneNetworks(ctx, names, dryRun)
		for _, name := range networks {
			removed = append(removed, Usage{What: "network", Name: name, UsedBy: []string{}})
		}
		return err
	})
	return removed, err
}
