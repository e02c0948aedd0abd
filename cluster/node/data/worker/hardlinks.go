package worker

import (
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/data/restic"
	"github.com/ciaocloud/ciao/cluster/node/storage/usage"
)

// sizesOf returns the total size of a directory's files. byName counts every hard link, and unique
// counts each inode once. Rounding lowers unique by less than one byte per link.
func sizesOf(directory string) (byName, unique int64, err error) {
	tree, err := usage.Inspect(directory, func(_ int, _, _ string, stat *unix.Stat_t) {
		if stat.Mode&unix.S_IFMT == unix.S_IFREG {
			unique += min(stat.Size/max(1, int64(stat.Nlink)), 1<<62-unique)
		}
	})
	return tree.Bytes, unique, err
}

func hasHardLinks(directory string) bool {
	byName, unique, err := sizesOf(directory)
	return err != nil || unique < byName
}

// checkUniqueBytes returns an error if a restored volume is larger than its manifest claims,
// because the excess would bypass the quota.
func checkUniqueBytes(part cluster.Part, directory string) error {
	covered := max(part.DataBytes(), part.SizeMiB<<20)
	if part.Role != cluster.PartVolume || part.Bytes <= covered {
		return nil
	}
	_, unique, err := sizesOf(directory)
	if err == nil && unique > covered {
		return fmt.Errorf("%w: its files have %d bytes instead of %d; use another backup", restic.ErrDamaged, unique, part.UniqueBytes)
	}
	return err
}
