package image

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// fileFormat is a kind of file that people publish disks in. At most one of the last three fields
// is set; none is for the formats that QEMU boots as they are.
type fileFormat struct {
	name   string
	offset int
	magic  string

	driver string   // qemu-img's name for a disk format that is converted
	unpack unpacker // for compression and archives
	remedy string   // the command for a format that is refused
}

func (f fileFormat) native() bool { return f.driver == "" && f.unpack == nil && f.remedy == "" }

const convertYourself = "qemu-img convert -O qcow2 FILE disk.qcow2"

// fileFormats are recognised by content. A fixed-size VHD is a raw disk with a footer.
var fileFormats = []fileFormat{
	{name: "qcow2", magic: "QFI\xfb"},
	{name: "VMDK", magic: "KDMV", driver: "vmdk"},
	{name: "VDI", offset: 0x40, magic: "\x7f\x10\xda\xbe", driver: "vdi"},
	{name: "VHD", magic: "conectix", driver: "vpc"},
	{name: "VHDX", magic: "vhdxfile", driver: "vhdx"},
	{name: "gzip", magic: "\x1f\x8b\x08", unpack: gunzip},
	{name: "bzip2", magic: "BZh", unpack: bunzip2},
	{name: "xz", magic: "\xfd7zXZ\x00", unpack: unxz},
	{name: "zstd", magic: "\x28\xb5\x2f\xfd", unpack: unzstd},
	{name: "zstd", magic: "\x50\x2a\x4d\x18", unpack: unzstd}, // pzstd begins with a skippable frame
	{name: "tar", offset: 257, magic: "ustar", unpack: untar},
	{name: "VMDK descriptor", magic: "# Disk DescriptorFile", remedy: convertYourself},
	{name: "ESX VMDK", magic: "COWD", remedy: convertYourself},
	{name: "QED", magic: "QED\x00", remedy: convertYourself},
	{name: "Parallels", magic: "WithoutFreeSpace", remedy: convertYourself},
	{name: "Parallels", magic: "WithouFreSpacExt", remedy: convertYourself},
	{name: "zip", magic: "PK\x03\x04", remedy: "unzip FILE"},
	{name: "7z", magic: "7z\xbc\xaf\x27\x1c", remedy: "7z x FILE"},
	{name: "lz4", magic: "\x04\x22\x4d\x18", remedy: "unlz4 FILE"},
}

// identify returns the format of a file and its first bytes.
func identify(path string) (fileFormat, []byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return fileFormat{}, nil, err
	}
	defer f.Close()
	head, err := io.ReadAll(io.LimitReader(f, 64<<10))
	for _, format := range fileFormats {
		if len(head) > format.offset && bytes.HasPrefix(head[format.offset:], []byte(format.magic)) {
			return format, head, err
		}
	}
	return fileFormat{name: "raw"}, head, err
}

const (
	maxNesting   = 4 // enough for a compressed VMDK in a compressed OVA
	convertLimit = time.Hour
)

// convert replaces the file at path by the self-contained qcow2 or raw disk that it holds.
func convert(ctx context.Context, path string, report Report) error {
	ctx, cancel := context.WithTimeout(ctx, convertLimit)
	defer cancel()
	next := path + ".next"
	defer os.Remove(next)
	for range maxNesting + 1 {
		format, head, err := identify(path)
		switch {
		case err != nil:
			return err
		case format.native():
			return checkNative(ctx, path)
		case format.remedy != "":
			return fmt.Errorf("%w: %s files are not supported; run `%s` and import the result", ErrNoImage, format.name, format.remedy)
		case format.unpack != nil:
			report.send(Progress{Phase: "unpack", Text: format.name})
			err = unpackFile(ctx, format.unpack, path, next)
		case !selfContained(format.driver, head):
			return fmt.Errorf("%w: this %s disk needs other files; run `%s` on the complete disk and import the result", ErrUnsafe, format.name, convertYourself)
		default:
			report.send(Progress{Phase: "convert", Text: format.name + " to qcow2"})
			err = toQcow2(ctx, format.driver, path, next)
		}
		if err == nil {
			err = os.Rename(next, path)
		}
		var onHost *os.PathError
		switch {
		case err == nil:
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case errors.Is(err, ErrNoImage) || errors.Is(err, ErrTools) || errors.As(err, &onHost):
			return err
		default:
			return fmt.Errorf("%w: cannot read it as %s (%w); check that the file is complete", ErrNoImage, format.name, err)
		}
	}
	return fmt.Errorf("%w: it is packed more than %d times; unpack it and import the result", ErrNoImage, maxNesting)
}

func checkNative(ctx context.Context, path string) error {
	info, err := Inspect(ctx, path)
	switch {
	case errors.Is(err, ErrUnsafe):
		return fmt.Errorf("%w; if you trust it, run `%s` and import the result", err, convertYourself)
	case err == nil && info.Format == "raw" && size(path)%sector != 0:
		return fmt.Errorf("%w: its format is unknown, and its size is not that of a raw disk; check that it is not an error page or cut short", ErrNoImage)
	}
	return err
}

var (
	vmdkSingleFile = lazyregexp.New(`(?m)^createType\s*=\s*"(monolithicSparse|streamOptimized)"`)
	vmdkParent     = lazyregexp.New(`parentFileNameHint`)
)

// selfContained reports whether a disk is complete without other files. It decides before qemu-img
// sees the disk, because qemu-img opens the files that a header names. qemu-img itself refuses
// differencing VDI and VHDX disks.
func selfContained(driver string, head []byte) bool {
	if len(head) < sector {
		return false
	}
	switch driver {
	case "vmdk":
		// With a capacity of zero, the extents are the files that the descriptor names.
		return binary.LittleEndian.Uint64(head[12:]) != 0 && vmdkSingleFile.Match(head) && !vmdkParent.Match(head)
	case "vpc":
		const differencing = 4 // qemu-img would read the parent's blocks as zeros
		return binary.BigEndian.Uint32(head[60:]) != differencing
	}
	return true
}

func toQcow2(ctx context.Context, driver, from, to string) error {
	source := map[string]any{"driver": driver, "file": map[string]any{"driver": "file", "filename": from}}
	if driver == "vmdk" {
		source["backing"] = nil
	}
	options, err := json.Marshal(source)
	if err != nil {
		return err
	}
	_, err = toolWithin(ctx, convertLimit, "convert", "-O", "qcow2", "--", "json:"+string(options), to)
	return err
}
