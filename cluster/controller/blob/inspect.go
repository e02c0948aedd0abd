package blob

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/imagearchive"
)

const (
	sector    = 512
	headBytes = 4 * sector // enough for every signature
)

// inspect finds the format, architecture and sizes of an upload, and checks that it is usable.
// image has what the uploader announced, and limit bounds what an archive unpacks to.
func inspect(ctx context.Context, file io.ReaderAt, image cluster.Image, limit int64) (cluster.Image, error) {
	head := make([]byte, min(image.Bytes, headBytes))
	if _, err := file.ReadAt(head, 0); err != nil && !errors.Is(err, io.EOF) {
		return image, err
	}
	wanted := image.Format
	if command := imagearchive.Decompressor(head); command != "" {
		return image, fmt.Errorf("%w: the file is compressed; unpack it with %s first", cluster.ErrInvalid, command)
	}
	var err error
	switch {
	case bytes.HasPrefix(head, []byte(qcow2Magic)):
		image.Format = cluster.FormatQcow2
	case wanted == cluster.FormatRaw: // a disk may begin with anything
	case isTar(head):
		image, err = inspectTar(ctx, file, image, limit)
	default:
		image.Format, err = cluster.FormatRaw, foreign(head)
	}
	switch {
	case err != nil:
	case wanted != "" && wanted != image.Format:
		err = fmt.Errorf("%w: the content is %s and not %s", cluster.ErrInvalid, image.Format, wanted)
	case image.Format == cluster.FormatQcow2:
		image.DiskBytes, err = inspectQcow2(ctx, file, image.Bytes)
	case image.Format == cluster.FormatRaw:
		image.DiskBytes = image.Bytes
		if image.Bytes == 0 || image.Bytes%sector != 0 {
			err = fmt.Errorf("%w: the content is not a qcow2 file or a tar archive, and not a raw disk either: a disk has whole sectors of %d bytes, and this has %d bytes (is it cut off?)", cluster.ErrInvalid, sector, image.Bytes)
		}
	}
	if err == nil && image.Format.Suits(cluster.KindVM) && image.Architecture == "" {
		image.Architecture = diskArchitecture(file, image)
	}
	return image, err
}

const (
	convertDisk = "; convert it with `qemu-img convert -O qcow2 FILE disk.qcow2`"
	packFiles   = "tar -C d --numeric-owner -cf image.tar .`"
)

// foreignFiles are the signatures of files that would pass for raw disks and never boot. A VHD of
// fixed size has none at its beginning, and is a raw disk indeed.
var foreignFiles = []struct {
	offset    int
	magic, is string
}{
	{0, "KDMV", "a disk in the format VMDK" + convertDisk},
	{0, "# Disk DescriptorFile", "a disk in the format VMDK" + convertDisk},
	{64, "\x7f\x10\xda\xbe", "a disk in the format VDI" + convertDisk},
	{0, "vhdxfile", "a disk in the format VHDX" + convertDisk},
	{0, "conectix", "a disk in the format VHD" + convertDisk},
	{0, "QED\x00", "a disk in the format QED" + convertDisk},
	{0, "WithoutFreeSpace", "a disk in the format Parallels" + convertDisk},
	{0, "WithouFreSpacExt", "a disk in the format Parallels" + convertDisk},
	{0, "hsqs", "a SquashFS file system; convert it as root with `unsquashfs -d d FILE && " + packFiles},
	{1024, "\xe2\xe1\xf5\xe0", "an EROFS file system; convert it as root with `fsck.erofs --extract=d FILE && " + packFiles},
	{0, "07070", "a cpio archive; convert it as root with `mkdir d && cpio -idm -D d <FILE && " + packFiles},
	{32, "SIF_MAGIC", "an image of Apptainer; convert it as root with `apptainer build --sandbox d FILE && " + packFiles},
	{0, "\x7fELF", "a program; pack it with `tar -cf image.tar FILE`"},
}

// foreign refuses a file that must be converted.
func foreign(head []byte) error {
	for _, f := range foreignFiles {
		if len(head) > f.offset && bytes.HasPrefix(head[f.offset:], []byte(f.magic)) {
			return fmt.Errorf("%w: the file is %s", cluster.ErrInvalid, f.is)
		}
	}
	return nil
}

// isTar also recognises the V7 format, which has no signature, by the checksum of its first header.
func isTar(head []byte) bool {
	_, err := tar.NewReader(bytes.NewReader(head)).Next()
	return err == nil || len(head) >= sector && string(head[257:262]) == "ustar"
}

// inspectTar tells a container image from a file system. An uploader who asks for FormatTar gets
// the files as they are, whatever their layout, because they may be meant for a volume.
func inspectTar(ctx context.Context, file io.ReaderAt, image cluster.Image, limit int64) (cluster.Image, error) {
	if err := ended(io.NewSectionReader(file, 0, image.Bytes)); err != nil {
		return image, err
	}
	layered, err := inspectVariants(ctx, file, image, limit)
	asFiles := image.Format == cluster.FormatTar
	switch {
	case !asFiles && !errors.Is(err, imagearchive.ErrNoImage):
		if image.Format == cluster.FormatOCIArchive { // docker save writes both layouts in one
			layered.Format = image.Format
		}
		return layered, err
	case asFiles && layered.Format == cluster.FormatOCIArchive:
		// Nodes unpack the layers of an OCI archive in any case (imagearchive.OpenUpload).
		if err != nil {
			return image, err
		}
		image = layered
	}
	files, err := imagearchive.ReadFileSystem(ctx, file, image.Bytes, limit)
	if err == nil && !asFiles {
		err = files.CheckRoot(image.Architecture)
	}
	image.Format, image.UnpackedBytes = cluster.FormatTar, max(files.Unpacked, image.UnpackedBytes)
	image.Architecture = cmp.Or(image.Architecture, files.Architecture())
	return image, err
}

// inspectVariants checks the container image that an archive has for each architecture, or for the
// declared one. One usable variant is enough, because an index may list others without their
// layers; the result then names its architecture, so no node gets an unchecked variant.
func inspectVariants(ctx context.Context, file io.ReaderAt, image cluster.Image, limit int64) (cluster.Image, error) {
	var usable []cluster.Architecture
	var failure error
	for _, a := range cluster.Architectures() {
		if !image.Architecture.Allows(a) {
			continue
		}
		var unpacked int64
		variant, err := imagearchive.OpenFor(ctx, file, image.Bytes, a)
		if errors.Is(err, imagearchive.ErrNoImage) {
			return image, err
		} else if err == nil {
			image.Format = variant.Format
			unpacked, err = variant.Check(ctx, limit)
		}
		switch {
		case err == nil:
			usable, image.UnpackedBytes = append(usable, a), max(image.UnpackedBytes, unpacked)
		case !errors.Is(err, cluster.ErrInvalid):
			return image, err
		case failure == nil, cluster.CauseOf(failure) == cluster.CauseArchitecture && cluster.CauseOf(err) == "":
			failure = err
		}
	}
	if len(usable) == 0 {
		return image, failure
	}
	if image.Architecture = usable[0]; len(usable) == len(cluster.Architectures()) {
		image.Architecture = cluster.AnyArchitecture
	}
	return image, nil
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
