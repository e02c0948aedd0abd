package driver

import "context"

// Footprint says where a container takes disk space, apart from its image and attached volumes.
type Footprint struct {
	Instance, Container string // ids
	Running             bool

	Directories []string // its VOLUME directories
	Layer       []string // its writable layer, and the directory of its log
	LayerBytes  int64    // the engine's figure for a layer whose directory is unknown; -1 on failure
	Files       []string // single files that are mounted writable
	// Deleted has the sizes of the deleted files that it keeps open, by their paths inside it.
	Deleted map[string]int64
}

// Locator is a driver whose instances write outside the launcher's directories.
type Locator interface {
	// Disks returns a directory on each disk that they write to; none if those are not local.
	Disks(ctx context.Context) []string
	// Footprints locates the instances of the wanted tenants. It sets Footprint.Deleted only if
	// deleted is true, because that reads the open files of all their processes.
	Footprints(ctx context.Context, wanted func(tenant string) bool, deleted bool) ([]Footprint, error)
}
