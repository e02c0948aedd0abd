package precopy

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
)

// A pass is a sequence of operations on the receiver's current directory. Numbers are varints, and
// strings begin with their length. The receiver answers only opEnd, or its first error.
const (
	opEnter     = iota + 1 // name: enter a directory, which is created if necessary
	opLeave                // return to the parent
	opDirectory            // metadata of the current directory
	opRemove               // name
	opFile                 // name, flags, kind, link target; then opData and opHole, until opClose
	opData                 // offset, bytes
	opHole                 // offset, length
	opClose                // size, metadata
	opLink                 // name, name of a shared file: create a hard link
	opEnd                  // mode, Result
)

// Flags of opFile.
const (
	flagShared = 1 << iota // it has several names, and is kept beside the target
	flagPatch              // change the existing file, instead of replacing it
)

const (
	wireBuffer = 256 << 10
	maxText    = 1024 // of an error or Result.Example
)

// encoder writes messages. After an error it writes nothing more.
type encoder struct {
	w   *bufio.Writer
	err error
}

func (e *encoder) write(b []byte) {
	if _, err := e.w.Write(b); err != nil && e.err == nil {
		e.err = broken(err)
	}
}

func (e *encoder) numbers(all ...int64) {
	for _, n := range all {
		e.write(binary.AppendVarint(e.w.AvailableBuffer(), n))
	}
}

func (e *encoder) bytes(b []byte) {
	e.numbers(int64(len(b)))
	e.write(b)
}

func (e *encoder) string(s string) { e.bytes([]byte(s)) }

// named begins an operation on a name.
func (e *encoder) named(op int64, name string) {
	e.numbers(op)
	e.string(name)
}

func (e *encoder) flush() error {
	if err := e.w.Flush(); err != nil && e.err == nil {
		e.err = broken(err)
	}
	return e.err
}

// metadata writes owner, mode, times and the attributes' names. For each name it then writes 1 and
// the value, or 0 if the attribute is gone.
func (e *encoder) metadata(m metadata) error {
	accessed, accessedNanos := m.info.Atim.Unix()
	modified, modifiedNanos := m.info.Mtim.Unix()
	e.numbers(int64(m.info.Uid), int64(m.info.Gid), int64(m.info.Mode&0o7777), accessed, accessedNanos, modified, modifiedNanos)
	e.string(strings.Join(m.attributes, "\x00"))
	for _, name := range m.attributes {
		switch value, err := m.value(name); {
		case err == nil:
			e.numbers(1)
			e.bytes(value)
		case errors.Is(err, unix.ENODATA):
			e.numbers(0)
		default:
			return fmt.Errorf("the attribute %.60q: %w", name, err)
		}
	}
	return e.err
}

func (e *encoder) result(r Result) {
	e.numbers(r.Bytes, r.Copied, r.Deferred, int64(r.Skipped))
	e.string(r.Example[:min(len(r.Example), maxText)])
}

// answer sends an error's text, which is empty for nil, and the position of its class.
func (e *encoder) answer(err error) error {
	var text string
	if err != nil {
		text = err.Error()
	}
	e.string(text[:min(len(text), maxText)])
	e.numbers(int64(slices.IndexFunc(cluster.Classes(), func(class error) bool { return errors.Is(err, class) })))
	return e.flush()
}

// decoder reads messages that it does not trust. After an error it returns zero values.
type decoder struct {
	r   *bufio.Reader
	err error
}

func (d *decoder) malformed(what string) error {
	if d.err == nil {
		d.err = fmt.Errorf("%w: the other node sent a malformed %s; run the same release on both nodes", cluster.ErrInvalid, what)
	}
	return d.err
}

func (d *decoder) number(least, most int64) int64 {
	if d.err != nil {
		return 0
	}
	n, err := binary.ReadVarint(d.r)
	if err != nil {
		d.err = broken(err)
		return 0
	}
	if n < least || n > most {
		_ = d.malformed("number")
		return 0
	}
	return n
}

// bytes reads into a buffer, which bounds the length.
func (d *decoder) bytes(buffer []byte) []byte {
	b := buffer[:d.number(0, int64(len(buffer)))]
	if _, err := io.ReadFull(d.r, b); err != nil {
		d.err = broken(err)
		return nil
	}
	return b
}

// name reads the name of a directory's entry.
func (d *decoder) name() string {
	name := string(d.bytes(make([]byte, unix.NAME_MAX)))
	if name == "" || name == "." || name == ".." || strings.ContainsAny(name, "/\x00") {
		_ = d.malformed("name")
		return ""
	}
	return name
}

func (d *decoder) time() unix.Timespec {
	return unix.Timespec{Sec: d.number(-maxOffset, maxOffset), Nsec: d.number(0, 999_999_999)}
}

const maxOffset = 1<<63 - 1

// metadata reads the metadata of a file of a known kind, up to the attributes' values. Those are
// read into buffer on demand.
func (d *decoder) metadata(kind uint32, buffer []byte) metadata {
	const maxID = 1<<32 - 2
	info := &unix.Stat_t{
		Uid:  uint32(d.number(0, maxID)),
		Gid:  uint32(d.number(0, maxID)),
		Mode: kind | uint32(d.number(0, 0o7777)),
		Atim: d.time(),
		Mtim: d.time(),
	}
	return metadata{info: info, attributes: splitAttributes(d.bytes(buffer[:maxAttribute])), value: func(string) ([]byte, error) {
		if d.number(0, 1) == 0 && d.err == nil {
			return nil, unix.ENODATA
		}
		value := d.bytes(buffer[:maxAttribute])
		return value, d.err
	}}
}

func (d *decoder) result() Result {
	return Result{
		Bytes:    d.number(-maxOffset, maxOffset), // sparse files can overflow the sum
		Copied:   d.number(0, maxOffset),
		Deferred: d.number(0, maxOffset),
		Skipped:  int(d.number(0, 1<<31-1)),
		Example:  string(d.bytes(make([]byte, maxText))),
	}
}

// answer returns the receiver's error.
func (d *decoder) answer() error {
	classes := cluster.Classes()
	text, class := string(d.bytes(make([]byte, maxText))), d.number(-1, int64(len(classes)-1))
	if d.err != nil || text == "" {
		return d.err
	}
	failure := remoteError{text: strings.ToValidUTF8(text, "")}
	if class >= 0 {
		failure.class = classes[class]
	}
	return failure
}

// remoteError is an error of the receiver.
type remoteError struct {
	text  string
	class error
}

func (e remoteError) Error() string { return "on the target: " + e.text }
func (e remoteError) Unwrap() error { return e.class }

// broken gives an error of the connection the cause cluster.CauseInterrupted.
func broken(err error) error {
	if cluster.CauseOf(err) == cluster.CauseInterrupted {
		return err
	}
	return cluster.WithCause(fmt.Errorf("%w: the connection ended before the copy was complete: %v", cluster.ErrUnavailable, err), cluster.CauseInterrupted)
}
