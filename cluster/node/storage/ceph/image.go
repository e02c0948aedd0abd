package ceph

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
)

// image is an RBD image as Ceph describes it.
type image struct {
	name string
	ID   string `json:"id"` // Ceph's own id; a new image with the same name has another one
	Size int64  `json:"size"`
	// includes deleted RBD snapshots that still have clones
	Snapshots int `json:"snapshot_count"`
	meta      map[string]bool
}

// Keys of an image's metadata.
const (
	wholePrefix = "ciao.whole." // followed by the image's id: the image is a complete volume
	// followed by a number: somebody has fenced the volume with this token
	tokenPrefix = "ciao.token."
	// followed by a token, a dot and the address of a client that has confirmed this token
	holderPrefix = "ciao.holder."
	// followed by the volume's size in MiB: the image has a file system that a node has created
	fileSystemPrefix = "ciao.filesystem."
)

// mark is the key that makes an image count as a volume.
func (i image) mark() string { return wholePrefix + i.ID }

func (i image) whole() bool { return i.meta[i.mark()] }

func fileSystemKey(mib int64) string { return fileSystemPrefix + strconv.FormatInt(mib, 10) }

// volumeMiB is the size of the volume, which for a file system is less than that of its image.
func (i image) volumeMiB() int64 {
	if sizes := i.numbers(fileSystemPrefix); len(sizes) > 0 {
		return int64(slices.Max(sizes))
	}
	return i.Size >> 20
}

// content also works for a clone, which inherits its parent's metadata.
func (i image) content() cluster.VolumeContent {
	if len(i.numbers(fileSystemPrefix)) > 0 {
		return cluster.ContentFiles
	}
	return cluster.ContentDisk
}

// checkContent keeps a VM's disk from being mounted: its guest could attack the node's kernel with
// a crafted file system.
func (i image) checkContent(wanted cluster.VolumeContent) error {
	if i.content() != wanted {
		return fmt.Errorf("%w: its image in Ceph is a %s, not a %s", cluster.ErrInvalid, i.content(), wanted)
	}
	return nil
}

// tokens are the fencing tokens in an image's metadata; the largest is last.
func (i image) tokens() []uint64 { return i.numbers(tokenPrefix) }

// numbers returns the numbers that follow a prefix in the keys of an image's metadata, sorted.
func (i image) numbers(prefix string) (all []uint64) {
	for key := range i.meta {
		number, is := strings.CutPrefix(key, prefix)
		if n, err := strconv.ParseUint(number, 10, 64); is && err == nil {
			all = append(all, n)
		}
	}
	slices.Sort(all)
	return all
}

// takenFrom reports whether somebody has fenced the image with a larger token.
func (i image) takenFrom(token uint64) bool {
	return slices.ContainsFunc(i.tokens(), func(other uint64) bool { return other > token })
}

// holder is a client that has opened an image for writing under a token.
type holder struct {
	token   uint64
	address string
}

func (h holder) key() string { return fmt.Sprintf("%s%d.%s", holderPrefix, h.token, h.address) }

// holders are those in an image's metadata.
func (i image) holders() (all []holder) {
	for key := range i.meta {
		rest, is := strings.CutPrefix(key, holderPrefix)
		number, address, _ := strings.Cut(rest, ".")
		if token, err := strconv.ParseUint(number, 10, 64); is && err == nil {
			all = append(all, holder{token, address})
		}
	}
	return all
}

// look reads an image's description; cluster.ErrNotFound means that there is none.
func (d *Driver) look(ctx context.Context, id string) (image, error) {
	if !cluster.ValidID(id) {
		return image{}, fmt.Errorf("volume %q: %w: it is not an id", id, cluster.ErrInvalid)
	}
	return d.lookAt(ctx, id)
}

// lookWhole is like look, but ignores an unfinished image.
func (d *Driver) lookWhole(ctx context.Context, id string) (image, error) {
	found, err := d.look(ctx, id)
	if err == nil && !found.whole() {
		return image{}, fmt.Errorf("volume %s: %w: Ceph only has an unfinished image of it", id, cluster.ErrNotFound)
	}
	return found, err
}

// lookAt is look for any image, by a name that is known to be safe.
func (d *Driver) lookAt(ctx context.Context, id string) (image, error) {
	found := image{name: id}
	said, err := d.rbd(ctx, "info", "--format", "json", d.spec(id))
	if err != nil {
		return image{}, fmt.Errorf("volume %s: %w", id, err)
	}
	if err := json.Unmarshal(said, &found); err != nil || found.ID == "" {
		return image{}, fmt.Errorf("volume %s: %w: `rbd info` says %q", id, cluster.ErrUnavailable, said)
	}
	if found.meta, err = d.metadata(ctx, found.ID); err != nil {
		return image{}, fmt.Errorf("volume %s: %w", id, err)
	}
	return found, nil
}

// metadata reads the keys of an image's metadata from RBD's own object. `rbd image-meta list` would
// open the image for writing, which makes it a client, and would wait if Ceph is full.
func (d *Driver) metadata(ctx context.Context, image string) (map[string]bool, error) {
	said, err := d.rados(ctx, "listomapkeys", "rbd_header."+image)
	if err != nil {
		return nil, err
	}
	keys := map[string]bool{}
	for line := range strings.Lines(string(said)) {
		if key, is := strings.CutPrefix(strings.TrimSpace(line), "metadata_"); is {
			keys[key] = true
		}
	}
	return keys, nil
}
