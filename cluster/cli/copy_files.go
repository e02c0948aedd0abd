package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path"
	"runtime"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/cli/internal/remote"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/client/localcopy"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// filesPage is the most files that one request asks for.
const filesPage = 10_000

// splitStored splits snapshot/NAME[:PATH] or backup/NAME[:PATH].
func splitStored(arg string) (from client.Stored, path string, ok bool) {
	ref, path, _ := strings.Cut(arg, ":")
	from.Kind, from.Ref, _ = strings.Cut(ref, "/")
	return from, path, (from.Kind == "snapshot" || from.Kind == "backup") && from.Ref != "" && !strings.Contains(from.Ref, "/")
}

func hintStored(ctx context.Context, c *client.Client, from client.Stored, err error) error {
	if from.Kind == "snapshot" {
		return snapshots.hint(ctx, c, from.Ref, err)
	}
	if errors.Is(err, cluster.ErrNotFound) {
		if b, missing := c.DeletedBackup(ctx, from.Ref); missing == nil {
			return fmt.Errorf("%w; it was deleted or has expired, and `ciao undelete backup %s` brings it back", err, b.Name)
		}
	}
	return backups.hint(ctx, c, from.Ref, err)
}

// listedFile is a row of `ciao list files`.
type listedFile struct {
	Path string `json:"path"`
	cluster.FileEntry
}

func (s *session) listFiles() *cli.Command {
	var limit int
	return s.output.For(&cli.Command{
		Name:      "files",
		ArgsUsage: "COPY",
		Usage:     "List a directory in a snapshot or backup",
		UsageText: "  ciao list files snapshot/before-upgrade\n  ciao list files backup/db-20270101-030000:/data/uploads",
		Description: "COPY is snapshot/NAME or backup/NAME, optionally followed by :PATH. Paths are those of the instance.\n" +
			"`ciao cp` copies the files.",
		Flags: []cli.Flag{&cli.IntFlag{Name: "limit", Destination: &limit, Value: filesPage, Usage: "list at most this `NUMBER`; 0 lists all"}},
		Action: s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			from, directory, ok := splitStored(args[0])
			switch {
			case !ok:
				return terminal.Usage("write snapshot/NAME or backup/NAME, optionally followed by :PATH")
			case limit < 0:
				return terminal.Usage("--limit must not be negative")
			}
			files, total, err := storedFiles(ctx, c, from, directory, cmp.Or(limit, math.MaxInt))
			if err != nil {
				return hintStored(ctx, c, from, err)
			}
			err = terminal.List(streams.Out, s.output, files, terminal.Columns("type, mode, size, modified, path", map[string]func(listedFile) string{
				"size": func(f listedFile) string { return nouns.FileSize(f.FileEntry) },
			}))
			if total > len(files) {
				display.Tell(streams.Err, "listed the first %d of %d files; --limit 0 lists all", len(files), total)
			}
			return err
		}),
	})
}

// storedFiles reads pages until it has limit files, or all.
func storedFiles(ctx context.Context, c *client.Client, from client.Stored, directory string, limit int) (files []listedFile, total int, err error) {
	for after := ""; ; {
		page, err := c.ListFiles(ctx, from, directory, after, min(filesPage, limit-len(files)))
		if err != nil {
			return nil, 0, err
		}
		for _, entry := range page.Items {
			files = append(files, listedFile{path.Join(page.Directory, entry.Name), entry})
		}
		if after = page.Next; after == "" || len(files) >= limit {
			return files, page.Total, nil
		}
	}
}

// readsStored reports whether the source of `ciao cp` is in a snapshot or backup. If the
// destination is an instance, an existing local file of that name takes precedence.
func readsStored(source, destination string) bool {
	_, _, ok := splitStored(source)
	if instance, _ := remote.SplitPath(destination, runtime.GOOS); !ok || instance == "" {
		return ok
	}
	_, err := os.Lstat(source)
	return err != nil && strings.Contains(source, ":")
}

// copyStored copies from a snapshot or backup to this machine, or into an instance.
func copyStored(ctx context.Context, c *client.Client, args []string, follow bool, streams terminal.Streams) error {
	from, source, _ := splitStored(args[0])
	to, destination := remote.SplitPath(args[1], runtime.GOOS)
	if source == "" || destination == "" {
		return terminal.Usage("a path is empty; write %s/NAME:/ for all files, or . for the current directory", from.Kind)
	}
	fetch := func(w io.Writer) error {
		return hintStored(ctx, c, from, c.CopyFromStored(ctx, from, client.Copy{Path: source, FollowLink: follow, Warnings: streams.Err}, w))
	}
	if to == "" {
		return localcopy.Save(fetch, source, destination, streams)
	}
	return instances.hint(ctx, c, to, localcopy.Send(ctx, c, fetch, to, client.Copy{Path: destination, Warnings: streams.Err}))
}
