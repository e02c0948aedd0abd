package blob

import (
	"compress/flate"
	"encoding/binary"
	"fmt"
	"io"

	"github.com/ciaocloud/ciao/cluster"
)

// The usual layout of a GUID partition table (UEFI specification, section 5.3).
const (
	gptSignature  = "EFI PART"
	gptEntries    = 2 * sector
	gptEntryBytes = 128
	gptEnd        = gptEntries + 128*gptEntryBytes
)

// rootTypes are the types of root partitions in the Discoverable Partitions Specification.
var rootTypes = map[string]cluster.Architecture{
	"4f68bce3-e8cd-4db1-96e7-fbcaf984b709": cluster.AMD64,
	"b921b045-1df0-41c3-af44-4c6f280d3fae": cluster.ARM64,
}

// diskArchitecture returns the architecture of a disk's root partitions; empty if they do not tell.
func diskArchitecture(file io.ReaderAt, image cluster.Image) (found cluster.Architecture) {
	var disk io.Reader = io.NewSectionReader(file, 0, image.Bytes)
	if image.Format == cluster.FormatQcow2 {
		disk = firstCluster(file, image.Bytes)
	}
	head, _ := io.ReadAll(io.LimitReader(disk, gptEnd)) // what cannot be read tells nothing
	if len(head) < gptEntries || string(head[sector:][:len(gptSignature)]) != gptSignature {
		return ""
	}
	order := binary.LittleEndian
	for e := head[gptEntries:]; len(e) >= gptEntryBytes; e = e[gptEntryBytes:] {
		switch a := rootTypes[fmt.Sprintf("%08x-%04x-%04x-%x-%x", order.Uint32(e), order.Uint16(e[4:]), order.Uint16(e[6:]), e[8:10], e[10:16])]; {
		case found == "":
			found = a
		case a != "" && a != found:
			return ""
		}
	}
	return found
}

// firstCluster reads the beginning of a checked qcow2 disk, unless that is compressed with zstd.
func firstCluster(file io.ReaderAt, size int64) io.Reader {
	header, _ := readQcow2(file, size)
	entry := header.l1
	for range 2 { // the first entries of the L1 and L2 tables
		var next [8]byte
		if _, err := file.ReadAt(next[:], int64(entry&offsetMask)); err != nil || entry&offsetMask == 0 {
			return io.MultiReader()
		}
		entry = binary.BigEndian.Uint64(next[:])
	}
	data := io.NewSectionReader(file, int64(header.placeOf(entry)), 1<<header.clusterBits)
	if entry&compressedEntry != 0 {
		return flate.NewReader(data)
	}
	return data
}
