// Package localcopy copies files between this machine and an instance, as `ciao cp` does.
package localcopy

import (
	"bufio"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/filecopy"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func warnSkipped(streams terminal.Streams) func(string) {
	return func(name string) { fmt.Fprintf(streams.Err, "warning: skipped the special file %q\n", name) }
}

// Download copies files of an instance to a local path, or with "-" writes their tar archive to
// streams.Out.
func Download(ctx context.Context, c *client.Client, instance string, files client.Copy, destination string, streams terminal.Streams) error {
	return Save(func(w io.Writer) error { return c.CopyFrom(ctx, instance, files, w) }, files.Path, destination, streams)
}

// Save is like [Download], but calls fetch to get the archive of the path source.
func Save(fetch func(io.Writer) error, source, destination string, streams terminal.Streams) error {
	if destination == "-" {
		if terminal.Interactive(streams.Out) {
			return terminal.Usage("- writes a tar archive, which a terminal cannot show; redirect the output, or pipe it to tar")
		}
		return fetch(streams.Out)
	}
	absolute, err := absolutePath(destination)
	if err != nil {
		return err
	}
	return Read(fetch, warnSkipped(streams), func(tree *filecopy.Reader) error {
		tree.Rename(filecopy.Name(source)) // not the name that the node claims
		return tree.Unpack(absolute)
	})
}

// Read pipes the archive of one file or directory from fetch to use. It fails if either fails.
func Read(fetch func(io.Writer) error, skipped func(name string), use func(*filecopy.Reader) error) error {
	return piped(fetch, func(r io.Reader) error {
		tree, err := filecopy.Open(r, false, skipped)
		if err != nil {
			return err
		}
		if err := use(tree); err != nil {
			return err
		}
		_, err = io.Copy(io.Discard, r) // the node's result follows the archive
		return err
	})
}

// absolutePath keeps what filepath.Abs would clean away, such as a trailing slash.
func absolutePath(name string) (string, error) {
	if runtime.GOOS != "windows" && !filepath.IsAbs(name) {
		directory, err := os.Getwd()
		return strings.TrimSuffix(directory, "/") + "/" + name, err
	}
	if runtime.GOOS != "windows" {
		return name, nil
	}
	absolute, err := filepath.Abs(name)
	if filecopy.WantsDirectory(filepath.ToSlash(name)) {
		absolute += `\`
	}
	return absolute, err
}

// Upload copies a local path into an instance, or with "-" the tar archive of streams.In, which may
// be compressed.
func Upload(ctx context.Context, c *client.Client, source, instance string, files client.Copy, streams terminal.Streams) error {
	if source != "-" {
		return Send(ctx, c, func(w io.Writer) error { return filecopy.Pack(w, source, files.FollowLink, warnSkipped(streams)) }, instance, files)
	}
	archive, err := terminal.Interruptible(ctx, func() (io.Reader, error) {
		in := bufio.NewReader(streams.In)
		if magic, _ := in.Peek(2); string(magic) == "\x1f\x8b" {
			return gzip.NewReader(in)
		}
		return in, nil
	})
	if err != nil {
		return err
	}
	return c.CopyTo(ctx, instance, files, archive)
}

// Send copies the archive of one file or directory, which pack writes, into an instance.
func Send(ctx context.Context, c *client.Client, pack func(io.Writer) error, instance string, files client.Copy) error {
	return piped(pack, func(r io.Reader) error {
		archive := bufio.NewReader(r)
		if _, err := archive.Peek(1); err != nil { // a missing source needs no request
			return err
		}
		return c.CopyTo(ctx, instance, files, archive)
	})
}

// piped connects a writer with a reader, and returns the error that came first.
func piped(write func(io.Writer) error, read func(io.Reader) error) error {
	r, w := io.Pipe()
	written := make(chan error, 1)
	go func() {
		err := write(w)
		written <- err
		w.CloseWithError(err)
	}()
	err := read(r)
	r.Close()
	select {
	case failure := <-written:
		if failure != nil && !errors.Is(failure, io.ErrClosedPipe) {
			return failure
		}
	default: // it ends at its next write
	}
	return err
}
