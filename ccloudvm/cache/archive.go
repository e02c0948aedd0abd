// Package cache carries layers and their images to another machine in one archive (ADR 139).
//
// An archive is a tar file in a zstd frame with a checksum. Its entries have a fixed order:
//
//	ccloudvm-cache.json   the manifest
//	images/N/FILE         the files of each image
//	layers/NAME/FILE      the files of each layer
package cache

import (
	"fmt"

	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/layer"
)

const (
	manifestName = "ccloudvm-cache.json"
	version      = 1
)

type manifest struct {
	Version int              `json:"version"`
	Images  []image.Transfer `json:"images"`
	Layers  []entry          `json:"layers"` // each after the one below it
}

type entry struct {
	Name  string      `json:"name"`
	Layer layer.Layer `json:"layer"`
	Base  string      `json:"base"` // the ID that its image has in a base store
}

func imageDir(n int) string { return fmt.Sprint("images/", n) }

func (e entry) dir() string { return "layers/" + e.Name }

func (e entry) files() []string {
	switch m := e.Layer.Memory; {
	case m == nil:
		return []string{layer.DiskFile}
	case m.RAMBytes == 0:
		return []string{layer.DiskFile, layer.MemoryFile}
	}
	return []string{layer.DiskFile, layer.DevicesFile, layer.RAMFile}
}

// paths returns the names of the entries that follow the manifest.
func (m manifest) paths() (paths []string) {
	for n, t := range m.Images {
		for _, file := range t.Files() {
			paths = append(paths, imageDir(n)+"/"+file)
		}
	}
	for _, e := range m.Layers {
		for _, file := range e.files() {
			paths = append(paths, e.dir()+"/"+file)
		}
	}
	return paths
}

// Result describes an export or an import.
type Result struct {
	Contents []string // such as "image debian-bookworm"
	Notes    []string // about what was left out, or will not be used
}

func (r *Result) note(format string, args ...any) {
	r.Notes = append(r.Notes, fmt.Sprintf(format, args...))
}

func (r *Result) list(m manifest) {
	for _, t := range m.Images {
		r.Contents = append(r.Contents, "image "+t.Image.Name)
	}
	for _, e := range m.Layers {
		r.Contents = append(r.Contents, "layer "+e.Layer.Workload)
	}
}
