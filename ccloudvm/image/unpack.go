package image

import (
	"archive/tar"
	"bytes"
	"compress/bzip2"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"

	"github.com/klauspost/compress/zstd"

	"github.com/ciaocloud/ciao/internal/child"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// unpacker writes the content of a compressed file, or the disk in an archive.
type unpacker func(ctx context.Context, to io.Writer, from io.Reader) error

func unpackFile(ctx context.Context, unpack unpacker, from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	sparse := &sparseWriter{file: out}
	err = unpack(ctx, sparse, readerContext{ctx, in})
	return errors.Join(err, out.Truncate(sparse.offset), out.Close())
}

// sparseWriter leaves holes for writes of zeros: a raw disk consists mostly of them.
type sparseWriter struct {
	file   *os.File
	offset int64
}

func (w *sparseWriter) Write(b []byte) (n int, err error) {
	if n = len(b); bytes.Count(b, []byte{0}) != n {
		n, err = w.file.WriteAt(b, w.offset)
	}
	w.offset += int64(n)
	return n, err
}

func gunzip(_ context.Context, to io.Writer, from io.Reader) error {
	r, err := gzip.NewReader(from)
	if err == nil {
		_, err = io.Copy(to, r)
	}
	return err
}

func bunzip2(_ context.Context, to io.Writer, from io.Reader) error {
	_, err := io.Copy(to, bzip2.NewReader(from))
	return err
}

func unzstd(_ context.Context, to io.Writer, from io.Reader) error {
	r, err := zstd.NewReader(from)
	if err != nil {
		return err
	}
	defer r.Close()
	_, err = io.Copy(to, r)
	return err
}

func unxz(ctx context.Context, to io.Writer, from io.Reader) error {
	cmd := exec.CommandContext(ctx, "xz", "--decompress", "--threads=0")
	defer child.Tie(cmd)()
	var stderr strings.Builder
	cmd.Stdin, cmd.Stderr = from, &stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("%w: xz (install xz-utils, or import the unpacked file)", ErrTools)
	}
	_, err = io.Copy(to, out)
	out.Close()
	if failed := cmd.Wait(); err == nil && failed != nil {
		return fmt.Errorf("%w: %s", failed, strings.TrimSpace(stderr.String()))
	}
	return err
}

var diskName = lazyregexp.New(`(?i)\.(vmdk|vdi|vhdx?|qcow2|img|raw)(\.gz)?$`)

// untar extracts the only disk of an archive, such as an OVA. No name in it is used as a path.
func untar(_ context.Context, to io.Writer, from io.Reader) error {
	archive, disks := tar.NewReader(from), 0
	for {
		header, err := archive.Next()
		switch {
		case err == io.EOF && disks == 1:
			return nil
		case err == io.EOF:
			return fmt.Errorf("%w: found %d disks in the archive; run `tar -xf FILE` and import the disk to boot", ErrNoImage, disks)
		case err != nil:
			return err
		case !header.FileInfo().Mode().IsRegular() || !diskName.MatchString(header.Name):
			continue
		}
		if disks++; disks == 1 {
			if _, err := io.Copy(to, archive); err != nil {
				return err
			}
		}
	}
}
