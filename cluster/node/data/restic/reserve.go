package restic

import (
	"context"
	"crypto/rand"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster/node/storage/usage"
)

// restic writes a lock and a new index before it deletes any data. A repository in a directory
// reserves that space in a file, which restic ignores.
const (
	reserveFile = "ciao-reserve"
	minReserve  = 256 << 10
)

// reserve creates or extends the reserve, and reports whether it is large enough for a purge. It
// leaves a margin, because the next backup adds to the index.
func (r *Repository) reserve(ctx context.Context) bool {
	return r.address.Directory != "" && r.onMount(ctx, func() error {
		// The sandbox can write here, so the file may have been replaced with a link or a pipe.
		file, err := os.OpenFile(filepath.Join(r.address.Directory, reserveFile), os.O_WRONLY|os.O_CREATE|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0o600)
		if err != nil {
			return err
		}
		defer file.Close()
		size, err := file.Seek(0, io.SeekEnd)
		index, _ := usage.Occupied(ctx, filepath.Join(r.address.Directory, "index"))
		if missing := minReserve + 2*index - size; err == nil && missing > 0 {
			_, err = io.CopyN(file, rand.Reader, missing) // a file system may compress zeros
		}
		if size >= minReserve/2+index {
			return nil // at most the margin is missing
		}
		return err
	}) == nil
}

// releaseReserve removes the reserve, and reports whether there was one.
func (r *Repository) releaseReserve(ctx context.Context) bool {
	return r.address.Directory != "" && r.onMount(ctx, func() error { return os.Remove(filepath.Join(r.address.Directory, reserveFile)) }) == nil
}
