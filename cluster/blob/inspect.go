package blob

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
)

const sector = 512

// inspect finds out the format of a content and checks that it is complete. A wanted format must
// match.
func inspect(ctx context.Context, file io.ReaderAt, size int64, wanted cluster.ImageFormat) (format cluster.ImageFormat, disk int64, err error) {
	head := make([]byte, min(size, sector))
	if _, err := file.ReadAt(head, 0); err != nil && !errors.Is(err, io.EOF) {
		return "", 0, err
	}
	if name := foreign(head); name != "" && wanted != cluster.FormatRaw {
		return "", 0, fmt.Errorf("%w: the file is a disk in the format %s; convert it with `qemu-img convert -O qcow2 FILE disk.qcow2`", cluster.ErrInvalid, name)
	}
	format, err = sniff(head)
	if err != nil {
		return "", 0, err
	}
	if format == cluster.FormatTar {
		if format, err = inspectTar(ctx, io.NewSectionReader(file, 0, size)); err != nil {
			return "", 0, err
		}
	}
	if wanted == cluster.FormatRaw && (format == cluster.FormatTar || format == cluster.FormatDockerArchive) {
		format = cluster.FormatRaw
	}
	if wanted != "" && wanted != format && !(wanted == cluster.FormatTar && format == cluster.FormatDockerArchive) {
		return "", 0, fmt.Errorf("%w: the content is %s and not %s", cluster.ErrInvalid, format, wanted)
	}
	if wanted != "" {
		format = wanted
	}
	switch format {
	case cluster.FormatQcow2:
		disk, err = inspectQcow2(ctx, file, size)
	case cluster.FormatRaw:
		disk = size
		if size == 0 || size%sector != 0 {
			err = fmt.Errorf("%w: the content is not a qcow2, tar or docker-archive file, and not a raw disk either: a disk has whole sectors of %d bytes, and this has %d bytes (is it cut off?)", cluster.ErrInvalid, sector, size)
		}
	}
	return format, disk, err
}

// compressed has the first bytes of compressed files, which have to be unpacked first.
var compressed = []struct {
	magic   string
	command string
}{
	{"\x1f\x8b", "gunzip"}, {"\xfd7zXZ\x00", "unxz"}, {"\x28\xb5\x2f\xfd", "unzstd"}, {"BZh", "bunzip2"},
	{"PK\x03\x04", "unzip"}, {"7z\xbc\xaf\x27\x1c", "7z x"}, {"\x04\x22\x4d\x18", "unlz4"},
}

// foreignDisks are the marks of other hypervisors' disks, which would pass for raw ones and never
// boot. A VHD of fixed size has none at its beginning, and is a raw disk indeed.
var foreignDisks = []struct {
	offset      int
	magic, name string
}{
	{0, "KDMV", "VMDK"}, {0, "# Disk DescriptorFile", "VMDK"}, {64, "\x7f\x10\xda\xbe", "VDI"}, {0, "vhdxfile", "VHDX"},
	{0, "conectix", "VHD"}, {0, "QED\x00", "QED"}, {0, "WithoutFreeSpace", "Parallels"}, {0, "WithouFreSpacExt", "Parallels"},
}

// foreign names the format of a disk that must be converted; empty for all else.
func foreign(head []byte) string {
	for _, disk := range foreignDisks {
		if len(head) > disk.offset && bytes.HasPrefix(head[disk.offset:], []byte(disk.magic)) {
			return disk.name
		}
	}
	return ""
}

func sniff(head []byte) (cluster.ImageFormat, error) {
	for _, c := range compressed {
		if bytes.HasPrefix(head, []byte(c.magic)) {
			return "", fmt.Errorf("%w: the file is compressed; unpack it with %s first", cluster.ErrInvalid, c.command)
		}
	}
	switch {
	case bytes.HasPrefix(head, []byte(qcow2Magic)):
		return cluster.FormatQcow2, nil
	case len(head) == sector && string(head[257:262]) == "ustar":
		return cluster.FormatTar, nil
	}
	return cluster.FormatRaw, nil
}

// inspectTar reads all headers of an archive. An archive with a manifest.json at its top comes from
// docker save.
func inspectTar(ctx context.Context, r io.ReadSeeker) (cluster.ImageFormat, error) {
	format := cluster.FormatTar
	archive := tar.NewReader(r) // it skips the files' contents
	for {
		header, err := archive.Next()
		switch {
		case errors.Is(err, io.EOF):
			return format, ended(r)
		case err != nil:
			return "", fmt.Errorf("%w: the archive is damaged or cut off (%w); make it again", cluster.ErrInvalid, err)
		case ctx.Err() != nil:
			return "", context.Cause(ctx)
		case slices.Contains([]string{"manifest.json", "./manifest.json"}, header.Name):
			format = cluster.FormatDockerArchive
		}
	}
}

// ended checks for the blocks of zeros at the end of an archive, because it may have been cut off
// between two files.
func ended(r io.ReadSeeker) error {
	last := make([]byte, sector)
	if _, err := r.Seek(-sector, io.SeekEnd); err != nil {
		return err
	}
	if _, err := io.ReadFull(r, last); err != nil {
		return err
	}
	if !bytes.Equal(last, make([]byte, sector)) {
		return fmt.Errorf("%w: the archive is cut off: it has no end; make it again", cluster.ErrInvalid)
	}
	return nil
}
