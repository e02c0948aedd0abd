package guest

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
)

// Disk images are mostly holes. archive/tar reads files with holes and cannot write them, so that
// is done here, in the form that GNU tar calls PAX sparse format 1.0
// (https://www.gnu.org/software/tar/manual/html_node/Sparse-Formats.html).

const tarBlock = 512

// part is a stretch of a file that holds data.
type part struct{ offset, length int64 }

// Whence values of lseek(2) that find data and holes.
const seekData, seekHole = 3, 4

// data returns the parts of a file that are no holes; nil when it has none, or its file system does
// not tell.
func data(f *os.File, info os.FileInfo) []part {
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok || stat.Blocks*512 >= info.Size() {
		return nil
	}
	parts := []part{}
	for at := int64(0); at < info.Size(); {
		begin, err := f.Seek(at, seekData)
		if err != nil { // ENXIO: there is none behind at
			break
		}
		end, err := f.Seek(begin, seekHole)
		if err != nil {
			return nil
		}
		parts = append(parts, part{begin, min(end, info.Size()) - begin})
		at = end
	}
	if n := len(parts); n == 1 && parts[0].length == info.Size() {
		return nil
	}
	return append(parts, part{info.Size(), 0}) // how long the file is when a hole ends it
}

// packSparse writes a file by its parts.
func packSparse(w io.Writer, f *os.File, h *tar.Header, parts []part) error {
	var index strings.Builder
	fmt.Fprintf(&index, "%d\n", len(parts))
	size := int64(0)
	for _, p := range parts {
		fmt.Fprintf(&index, "%d\n%d\n", p.offset, p.length)
		size += p.length
	}
	list := padded([]byte(index.String()))
	size += int64(len(list))
	records := record("size", size) + record("mtime", fmt.Sprintf("%d.%09d", h.ModTime.Unix(), h.ModTime.Nanosecond())) +
		record("GNU.sparse.major", 1) + record("GNU.sparse.minor", 0) + record("GNU.sparse.name", h.Name) + record("GNU.sparse.realsize", h.Size)
	extended, err := block(&tar.Header{Typeflag: tar.TypeReg, Name: "PaxHeaders/" + entry, Mode: 0o644, Size: int64(len(records))}, tar.TypeXHeader)
	if err != nil {
		return err
	}
	const most = 1<<33 - 1 // of the old header; the record above counts
	header, err := block(&tar.Header{Typeflag: tar.TypeReg, Name: "GNUSparseFile/" + entry, Mode: h.Mode, Size: min(size, most)}, tar.TypeReg)
	if err != nil {
		return err
	}
	for _, b := range [][]byte{extended, padded([]byte(records)), header, list} {
		if _, err := w.Write(b); err != nil {
			return err
		}
	}
	for _, p := range parts {
		if _, err := io.CopyN(w, io.NewSectionReader(f, p.offset, p.length), p.length); err != nil {
			return fmt.Errorf("%s changed while it was being copied: %w", f.Name(), err)
		}
	}
	_, err = w.Write(make([]byte, (tarBlock-size%tarBlock)%tarBlock))
	return err
}

// record is one of a PAX header: its own length in decimal, a blank, key=value and a line's end.
func record(key string, value any) string {
	text := fmt.Sprintf(" %s=%v\n", key, value)
	length := len(text)
	for len(fmt.Sprint(length))+len(text) != length {
		length = len(fmt.Sprint(length)) + len(text)
	}
	return fmt.Sprint(length) + text
}

func padded(b []byte) []byte {
	return append(b, make([]byte, (tarBlock-len(b)%tarBlock)%tarBlock)...)
}

// block is the header of a file as one block, with another type.
func block(h *tar.Header, kind byte) ([]byte, error) {
	const kindAt, sumAt, sumEnd = 156, 148, 156
	var b bytes.Buffer
	h.Format = tar.FormatUSTAR
	if err := tar.NewWriter(&b).WriteHeader(h); err != nil {
		return nil, err
	}
	raw := b.Bytes()
	raw[kindAt] = kind
	copy(raw[sumAt:sumEnd], "        ")
	sum := 0
	for _, c := range raw {
		sum += int(c)
	}
	copy(raw[sumAt:sumEnd], fmt.Sprintf("%06o\x00 ", sum))
	return raw, nil
}
