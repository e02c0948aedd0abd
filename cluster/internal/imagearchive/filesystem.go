package imagearchive

import (
	"archive/tar"
	"context"
	"debug/elf"
	"encoding/binary"
	"io"
	"path"
	"slices"
	"strings"

	oci "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/arch"
)

// FileSystem is what a plain tar archive holds.
type FileSystem struct {
	Unpacked int64 // bytes

	top      string // the only name at the top level
	tops     int    // 0, 1, or 2 for more
	marks    map[string]bool
	disk     string                       // a member that looks like a VM's disk
	programs bool                         // it has an executable file
	native   map[cluster.Architecture]int // counts the programs for each
	foreign  elf.Machine                  // of a program that no node runs
}

// marks are the members that give a layout away. A * stands for any directory at the top level.
var marks = []string{
	"metadata.yaml", "backup/index.yaml", "rootfs", "repositories", "version", dockerManifest,
	"*/layer.tar", "*/" + oci.ImageLayoutFile, "*/bin/sh", "*/usr/bin/sh", "*/etc/os-release",
}

var diskSuffixes = []string{".raw", ".img", ".qcow2", ".vmdk", ".vdi", ".vhd", ".vhdx"}

// ProgramHeader is the beginning of an ELF file, up to its machine (elf(5)).
type ProgramHeader [20]byte

// ReadProgramHeader returns false for a file that is not ELF.
func ReadProgramHeader(file io.Reader) (h ProgramHeader, isELF bool) {
	_, err := io.ReadFull(file, h[:])
	return h, err == nil && string(h[:4]) == elf.ELFMAG
}

func (h ProgramHeader) machine() elf.Machine {
	if elf.Data(h[elf.EI_DATA]) == elf.ELFDATA2MSB {
		return elf.Machine(binary.BigEndian.Uint16(h[18:]))
	}
	return elf.Machine(binary.LittleEndian.Uint16(h[18:]))
}

// Architecture returns that of the nodes that execute the program; empty if none do.
func (h ProgramHeader) Architecture() cluster.Architecture {
	a, _ := arch.OfELF(h.machine())
	return cluster.Architecture(a.Name)
}

// ReadFileSystem reads the headers of a tar archive. It refuses one that unpacks to more than limit
// bytes.
func ReadFileSystem(ctx context.Context, file io.ReaderAt, size, limit int64) (*FileSystem, error) {
	f, total := &FileSystem{marks: map[string]bool{}, native: map[cluster.Architecture]int{}}, &tally{limit: limit}
	err := walk(ctx, io.NewSectionReader(file, 0, size), func(header *tar.Header, content io.Reader) error {
		if header.Typeflag != tar.TypeXGlobalHeader {
			f.note(header, content)
		}
		return total.add(header)
	})
	f.Unpacked = total.size()
	return f, err
}

func (f *FileSystem) note(header *tar.Header, content io.Reader) {
	name := clean(header.Name)
	top, rest, _ := strings.Cut(name, "/")
	if top != "" && top != f.top && f.tops < 2 {
		f.top, f.tops = top, f.tops+1
	}
	for _, mark := range []string{name, top, "*/" + rest} {
		if slices.Contains(marks, mark) {
			f.marks[mark] = true
		}
	}
	if header.Typeflag != tar.TypeReg && header.Typeflag != tar.TypeGNUSparse {
		return
	}
	if rest == "" && slices.Contains(diskSuffixes, path.Ext(name)) {
		f.disk = name
		return
	}
	if header.Mode&0o111 == 0 {
		return
	}
	f.programs = true
	switch head, isELF := ReadProgramHeader(content); {
	case !isELF:
	case head.Architecture() == "":
		f.foreign = head.machine()
	default:
		f.native[head.Architecture()]++
	}
}

// Architecture returns that of the archive's programs, or cluster.AnyArchitecture without any. If
// it has both, arm64 needs a clear majority: a root file system for arm64 may hold an emulator,
// and a bundle may have two ARM builds for each x86 one.
func (f *FileSystem) Architecture() cluster.Architecture {
	switch {
	case len(f.native) == 0:
		return cluster.AnyArchitecture
	case f.native[cluster.ARM64] > 2*f.native[cluster.AMD64]:
		return cluster.ARM64
	}
	return cluster.AMD64
}

// CheckRoot refuses an archive that is evidently not a root file system, or not one for the
// declared architecture, and says how to convert it.
func (f *FileSystem) CheckRoot(declared cluster.Architecture) error {
	const anyway = " (--format tar takes it as it is)"
	m, nested := f.marks, f.tops == 1 && f.top != "usr"
	switch {
	case m["metadata.yaml"] && m["rootfs"]:
		return invalid("the archive is an image of Incus or LXD, with its files in rootfs/; repack it as root with `%s`"+anyway, repack("rootfs"))
	case m["backup/index.yaml"] && f.tops == 1:
		return invalid("the archive is a backup of Incus or LXD; repack it as root with `%s`"+anyway, repack("backup/container/rootfs"))
	case f.disk != "" && !f.programs:
		return invalid("the archive holds a disk; convert it with `tar -xf FILE && qemu-img convert -O qcow2 %.100q disk.qcow2`"+anyway, f.disk)
	case m["metadata.yaml"] && !f.programs:
		return invalid("the archive holds only the metadata of an Incus or LXD image; upload its rootfs or disk file" + anyway)
	case m["*/"+oci.ImageLayoutFile] && nested:
		return invalid("the archive has an OCI layout in a directory; repack it with `tar -xf FILE && tar -C %.100q -cf image.tar .`"+anyway, f.top)
	case m[dockerManifest] && m["version"] && !f.programs:
		return invalid("the archive holds a directory of skopeo; convert it with `mkdir d && tar -C d -xf FILE && skopeo copy dir:d oci-archive:image.tar`" + anyway)
	case m["*/layer.tar"] && (m["repositories"] || m[dockerManifest]):
		return invalid("the archive comes from docker save but has no usable manifest.json; save the image again with `docker save IMAGE:TAG -o image.tar`" + anyway)
	case nested && (m["*/bin/sh"] || m["*/usr/bin/sh"] || m["*/etc/os-release"]):
		return invalid("the archive has its file system in a directory; repack it as root with `%.300s`"+anyway, repack(f.top))
	case declared != "" && len(f.native) > 0 && f.native[declared] == 0:
		return invalid("the archive's programs are for %s, and not for %s; omit --arch, or build them for that"+anyway, f.Architecture(), declared)
	case f.foreign != elf.EM_NONE && len(f.native) == 0:
		return invalid("the archive's programs are for %s, and nodes are amd64 or arm64; build them for your nodes, or get an image with `%s`"+anyway,
			strings.ToLower(strings.TrimPrefix(f.foreign.String(), "EM_")), CopyCommand(declared.OrDefault()))
	}
	return nil
}

// repack is the command that makes an archive of one directory in FILE.
func repack(directory string) string {
	if strings.Trim(directory, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-/") != "" {
		directory = "DIRECTORY" // it would need quoting
	}
	return "mkdir d && tar -C d --numeric-owner -xf FILE && tar -C d/" + directory + " --numeric-owner -cf image.tar ."
}
