package client

import (
	"context"
	"io"
	"net/url"
	"strconv"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/stream"
)

// Stored names a snapshot or a backup whose files are read.
type Stored struct {
	Kind string // snapshot or backup
	Ref  string // name or id
}

func (s Stored) route() string { return url.PathEscape(s.Kind) + "s/" + url.PathEscape(s.Ref) }

const storedFiles = "reading files of snapshots and backups"

// ListFiles returns up to limit entries of a directory in a snapshot or backup, or a single file.
// Paths are those of the instance; an empty one is the directory that contains all its data. after
// is the Next of the previous page, or empty.
func (c *Client) ListFiles(ctx context.Context, from Stored, path, after string, limit int) (cluster.FileList, error) {
	list, err := get[cluster.FileList](ctx, c, from.route()+"/files", values("path", path, "after", after, "limit", strconv.Itoa(limit)))
	if noSuchRoute(err) {
		err = c.tooOld(storedFiles)
	}
	return list, err
}

// CopyFromStored is [Client.CopyFrom] for a snapshot or backup.
func (c *Client) CopyFromStored(ctx context.Context, from Stored, files Copy, archive io.Writer) error {
	return c.copyFiles(ctx, from.route()+"/copy-out", storedFiles, files, stream.Terminal{Output: archive})
}
