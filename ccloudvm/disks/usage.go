package disks

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// Usage is an item that takes up disk space.
type Usage struct {
	What   string   `json:"what"` // instance, layer, image or downloads
	Name   string   `json:"name"`
	Bytes  int64    `json:"bytes"`
	UsedBy []string `json:"used_by"` // the instances that need it
	Path   string   `json:"path"`

	Image image.Stored // in the cache
	base  string       // a hard link to image, if both are set
	layer string
}

// Usage lists what takes up disk space: instances, layers, images and the downloads of workloads.
func (s Store) Usage(store *image.Store) ([]Usage, error) {
	names, err := s.Layout.Names()
	if err != nil {
		return nil, err
	}
	var list []Usage
	for _, name := range names {
		dir := s.Layout.Dir(name)
		bytes := image.DiskUsage(dir) - image.DiskUsage(s.Layout.File(name, state.SetUpDisk)) // a hard link
		list = append(list, Usage{What: "instance", Name: name, Bytes: bytes, UsedBy: []string{}, Path: dir})
	}
	layers := s.Layout.Layers().List()
	needed, err := s.layerUsers(names, layers)
	if err != nil {
		return nil, err
	}
	for _, l := range layers {
		dir := s.Layout.Layers().Path(l.Name)
		list = append(list, Usage{What: "layer", Name: cmp.Or(l.Workload, "half-made"), Bytes: image.DiskUsage(dir), UsedBy: append([]string{}, needed[l.Name]...), Path: dir, layer: l.Name})
	}
	images, err := s.imageUsage(store, names)
	if err != nil {
		return nil, err
	}
	list = append(list, images...)
	downloads := filepath.Join(s.Layout.Cache, "downloads")
	if _, err := os.Stat(downloads); err == nil {
		list = append(list, Usage{What: "downloads", Name: "of workloads", Bytes: image.DiskUsage(downloads), UsedBy: []string{}, Path: downloads})
	}
	return list, nil
}

// imageUsage lists cached images and bases. A base that is a hard link to a cached image takes no
// space of its own, and shares its row.
func (s Store) imageUsage(store *image.Store, names []string) ([]Usage, error) {
	users, err := s.baseUsers(names)
	if err != nil {
		return nil, err
	}
	cached, err := store.List()
	if err != nil {
		return nil, err
	}
	var list []Usage
	for _, img := range cached {
		list = append(list, Usage{What: "image", Name: img.Name, Bytes: img.Bytes, UsedBy: append([]string{}, users[img.Path]...), Path: img.Path, Image: img})
	}
	bases := s.Layout.Bases()
	for _, b := range bases.List() {
		dir := bases.Path(b.ID)
		used := append([]string{}, users[dir]...)
		if i := slices.IndexFunc(list, func(u Usage) bool { return u.Image.Disk == b.Source.Disk }); i >= 0 && b.Cached() {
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

// Remove deletes a layer, an image or the downloads.
func (s Store) Remove(store *image.Store, u Usage) (err error) {
	switch u.What {
	case "layer":
		return s.Layout.Layers().Remove(u.layer)
	case "downloads":
		return os.RemoveAll(u.Path)
	}
	if u.Image.Path != "" {
		err = store.Remove(u.Image)
	}
	if u.base != "" {
		err = errors.Join(err, s.Layout.Bases().Remove(u.base))
	}
	return err
}
