package precopy

import (
	"encoding/binary"
	"fmt"
	"hash/maphash"
	"os"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
)

const (
	pageSize = 256 << 10
	// An index keeps its first 16 MiB in memory: about 150,000 files, or 15 GiB in large files. It
	// may use more only if its disk has no room, which may be the reason for the move.
	memoryPages    = 64
	maxMemoryPages = 1024

	fanout     = 4
	nodeHeader = fanout*8 + 1 // the addresses of the children, and the length of the key
)

// address is a position in an index. Zero is none.
type address int64

// index is a sender's record of the receiver's files: nested tables in an arena that spills to an
// unnamed file, which leaves nothing behind after a crash. Nothing in it is freed before close.
//
// A table is a digital search tree on the hashes of its keys, so it grows without being rebuilt. It
// is named by the address of the 8 bytes that point to its root. A node is a header, a key and a
// value.
//
// After an error, reads return zeros and writes do nothing. Check err before relying on a result.
type index struct {
	directory string   // in which the file is created
	inMemory  int      // pages that may be in memory if the file has room
	pages     [][]byte // nil for those in the file
	file      *os.File
	end       address
	seed      maphash.Seed
	buffer    []byte
	err       error
}

func newIndex(directory string) *index {
	return &index{directory: directory, inMemory: memoryPages, end: 8, seed: maphash.MakeSeed(), buffer: make([]byte, sumsSize)}
}

func (x *index) close() {
	if x.file != nil {
		x.file.Close()
	}
	x.pages, x.file, x.err = nil, nil, os.ErrClosed
}

// allocate returns the address of size zero bytes within one page.
func (x *index) allocate(size int) address {
	if left := pageSize - x.end%pageSize; left < address(size) {
		x.end += left
	}
	if x.err == nil && int(x.end/pageSize) == len(x.pages) {
		x.grow()
	}
	x.end += address(size)
	return x.end - address(size)
}

func (x *index) grow() {
	if len(x.pages) >= x.inMemory {
		var err error
		if x.file == nil {
			x.file, err = openAt(unix.AT_FDCWD, x.directory, unix.O_TMPFILE|unix.O_RDWR|unix.O_EXCL)
		}
		if err == nil {
			_, err = x.file.WriteAt(make([]byte, pageSize), int64(len(x.pages))*pageSize)
		}
		if err == nil {
			x.pages = append(x.pages, nil)
			return
		}
		if len(x.pages) >= maxMemoryPages {
			x.err = fmt.Errorf("%w: the source cannot write its index of the files to %s: %v; free some space there", cluster.ErrNoCapacity, x.directory, err)
			return
		}
	}
	x.pages = append(x.pages, make([]byte, pageSize))
}

// read returns size bytes, or fewer at the end of a page. They are valid until the next call.
func (x *index) read(at address, size int) []byte {
	offset := int(at % pageSize)
	b := x.buffer[:min(size, pageSize-offset)]
	if x.err == nil {
		if page := x.pages[at/pageSize]; page != nil {
			return page[offset : offset+len(b)]
		}
		_, x.err = x.file.ReadAt(b, int64(at))
	}
	if x.err != nil {
		clear(b)
	}
	return b
}

func (x *index) write(at address, b []byte) {
	switch {
	case x.err != nil:
	case x.pages[at/pageSize] != nil:
		copy(x.pages[at/pageSize][at%pageSize:], b)
	default:
		_, x.err = x.file.WriteAt(b, int64(at))
	}
}

func addressIn(b []byte) address { return address(binary.LittleEndian.Uint64(b)) }

func (x *index) point(from, to address) {
	x.write(from, binary.LittleEndian.AppendUint64(make([]byte, 0, 8), uint64(to)))
}

// empty removes all keys of a table.
func (x *index) empty(table address) { x.point(table, 0) }

// find returns the address of a key's value. A new key gets size zero bytes. Keys have at most 255
// bytes.
func (x *index) find(table address, key string, size int) address {
	from, node := table, addressIn(x.read(table, 8))
	for hash := maphash.String(x.seed, key); node != 0; hash /= fanout {
		b := x.read(node, nodeHeader+len(key))
		if int(b[nodeHeader-1]) == len(key) && string(b[nodeHeader:]) == key {
			return node + address(len(b))
		}
		child := hash % fanout * 8
		from, node = node+address(child), addressIn(b[child:])
	}
	node = x.allocate(nodeHeader + len(key) + size)
	x.write(node+nodeHeader-1, append([]byte{byte(len(key))}, key...))
	x.point(from, node)
	return node + address(nodeHeader+len(key))
}

// each calls do for all keys of a table, in no particular order.
func (x *index) each(table address, do func(key string, value address) error) error {
	node := addressIn(x.read(table, 8))
	if node == 0 {
		return x.err
	}
	b := x.read(node, nodeHeader+255)
	key := string(b[nodeHeader:][:b[nodeHeader-1]])
	err := do(key, node+address(nodeHeader+len(key)))
	for child := address(0); child < fanout && err == nil; child++ {
		err = x.each(node+child*8, do) // a child's pointer is itself a table
	}
	return err
}

// form is what the receiver has under a name.
type form byte

const (
	formAbsent    form = iota
	formDirectory      // the record's table has its entries
	formPatchable      // a large regular file; the record's table has the sums of its blocks
	formOther          // any other file, or a hard link to a shared one
)

// record describes one of the receiver's files. In an index it follows its table, so one address
// names both.
type record struct {
	form    form
	trusted bool    // the copy is that of version, and a change to the original will show
	pass    uint32  // in which it was sent
	version version // of the original
}

const recordSize = 8 + 1 + 1 + 4 + 4*8

func (x *index) load(at address) record {
	b := x.read(at, recordSize)[8:]
	r := record{form: form(b[0]), trusted: b[1] != 0, pass: binary.LittleEndian.Uint32(b[2:])}
	for i := range r.version {
		r.version[i] = int64(binary.LittleEndian.Uint64(b[6+8*i:]))
	}
	return r
}

func (x *index) store(at address, r record) {
	b := append(make([]byte, 0, recordSize), byte(r.form), 0)
	if r.trusted {
		b[1] = 1
	}
	b = binary.LittleEndian.AppendUint32(b, r.pass)
	for _, n := range r.version {
		b = binary.LittleEndian.AppendUint64(b, uint64(n))
	}
	x.write(at+8, b)
}
