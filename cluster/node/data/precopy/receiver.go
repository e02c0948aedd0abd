package precopy

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// Receive writes the passes of a [Sender] to a target, and returns the result of the last one when
// the copy is complete and on disk. The target must be missing or an empty directory. Its parent
// must exist, and belongs to the copy. The caller closes the connection, and after an error removes
// the target.
//
// Whatever the sender sends, Receive writes nothing elsewhere, and creates no device.
func Receive(ctx context.Context, conn net.Conn, target string, options Options) (Result, error) {
	defer interruptOn(ctx, conn)()
	r := &receiver{
		ctx:        ctx,
		target:     target,
		options:    options.withDefaults(),
		in:         decoder{r: bufio.NewReaderSize(conn, wireBuffer)},
		out:        encoder{w: bufio.NewWriter(conn)},
		buffer:     make([]byte, segmentSize),
		attributes: make(attributeBuffer, maxAttribute),
	}
	defer r.close()
	result, err := r.run()
	switch {
	case err == nil:
		return result, nil
	case ctx.Err() != nil:
		return Result{}, context.Cause(ctx)
	case errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT):
		err = fmt.Errorf("%w: %w; free some space on the target, or choose another node", cluster.ErrNoCapacity, err)
	}
	if cluster.CauseOf(err) != cluster.CauseInterrupted {
		_ = conn.SetWriteDeadline(time.Now().Add(5 * time.Second))
		_ = r.out.answer(err)
	}
	return Result{}, err
}

type receiver struct {
	ctx        context.Context
	target     string
	options    Options
	in         decoder
	out        encoder
	buffer     []byte
	attributes attributeBuffer

	directories []*os.File // the target, and the path to the current directory
	names       []string   // of that path
	shared      *os.File   // directory of the files with several names; nil until there is one
	unsynced    unsynced
}

func (r *receiver) close() {
	for _, directory := range r.directories {
		directory.Close()
	}
	if r.shared != nil {
		r.shared.Close()
		_ = Forget(r.target)
	}
	r.unsynced.reset()
}

func (r *receiver) run() (Result, error) {
	if err := unix.Rmdir(r.target); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Result{}, fmt.Errorf("replace %s: %w", r.target, err)
	}
	root, _, err := makeDirectory(unix.AT_FDCWD, r.target)
	if err != nil {
		return Result{}, fmt.Errorf("create %s: %w", r.target, err)
	}
	r.directories = append(r.directories, root)
	if err := statefile.SyncDirectory(filepath.Dir(r.target)); err != nil {
		return Result{}, err
	}
	for {
		if err := r.pass(); err != nil {
			return Result{}, err
		}
		mode, result := Mode(r.in.number(int64(Early), int64(Live))), r.in.result()
		if r.in.err != nil || len(r.names) > 0 {
			return Result{}, r.in.malformed("pass")
		}
		if mode != Early && r.shared != nil {
			if err := Forget(r.target); err != nil {
				return Result{}, err
			}
		}
		if err := r.unsynced.sync(root); err != nil {
			return Result{}, err
		}
		if err := r.out.answer(nil); err != nil || mode != Early {
			return result, err
		}
	}
}

// pass applies operations until opEnd.
func (r *receiver) pass() error {
	for {
		op, name := r.in.number(opEnter, opEnd), ""
		if op == opEnter || op == opRemove || op == opFile || op == opLink {
			name = r.in.name()
		}
		if err := cmp.Or(r.in.err, context.Cause(r.ctx)); err != nil || op == opEnd {
			return err
		}
		if err := r.apply(op, name); err != nil {
			return cmp.Or(r.in.err, fmt.Errorf("write %.200q: %w", path.Join(".", path.Join(r.names...), name), err))
		}
	}
}

func (r *receiver) apply(op int64, name string) error {
	depth := len(r.names)
	current := r.directories[depth]
	switch {
	case op == opEnter:
		return r.enter(fd(current), name)
	case op == opLeave && depth > 0:
		r.directories, r.names = r.directories[:depth], r.names[:depth-1]
		return current.Close()
	case op == opDirectory: // it follows every change to the directory's entries
		if err := r.setMetadata(unix.S_IFDIR, current, fd(current), "."); err != nil {
			return err
		}
		r.unsynced.add(current)
		return nil
	case op == opRemove:
		return remove(fd(current), name)
	case op == opFile:
		return r.file(fd(current), name)
	case op == opLink:
		return r.link(fd(current), name)
	}
	return r.in.malformed("operation")
}

func (r *receiver) enter(parent int, name string) error {
	if len(r.names) >= maxDepth {
		return errTooDeep
	}
	child, made, err := makeDirectory(parent, name)
	if err != nil {
		return err
	}
	r.directories, r.names = append(r.directories, child), append(r.names, name)
	if made {
		return r.options.Room(0)
	}
	return nil
}

func (r *receiver) setMetadata(kind uint32, file *os.File, directory int, name string) error {
	m := r.in.metadata(kind, r.buffer)
	if r.in.err != nil {
		return r.in.err
	}
	return r.attributes.apply(m, fd(file), directory, name)
}

func (r *receiver) link(directory int, name string) error {
	shared := r.in.name()
	if r.in.err != nil || r.shared == nil {
		return r.in.malformed("link")
	}
	wanted, err := statAt(fd(r.shared), shared)
	if err != nil {
		return err
	}
	if present, err := statAt(directory, name); err == nil && present.Ino == wanted.Ino {
		return nil
	}
	if err := cmp.Or(remove(directory, name), r.options.Room(0)); err != nil {
		return err
	}
	r.unsynced.addAll()
	return unix.Linkat(fd(r.shared), shared, directory, name, 0)
}

func (r *receiver) file(directory int, name string) (err error) {
	flags, kind := r.in.number(0, flagShared|flagPatch), uint32(r.in.number(0, unix.S_IFMT))
	linkTarget := string(r.in.bytes(r.buffer[:unix.PathMax]))
	if r.in.err != nil || kind != unix.S_IFREG && (flags&flagPatch != 0 || kind != unix.S_IFLNK && kind != unix.S_IFIFO) {
		return r.in.malformed("file")
	}
	if err := r.options.Room(0); err != nil {
		return err
	}
	if flags&flagShared != 0 {
		if r.shared == nil {
			if r.shared, _, err = makeDirectory(unix.AT_FDCWD, r.target+linksSuffix); err != nil {
				return err
			}
		}
		directory = fd(r.shared)
	}
	file, err := r.open(directory, name, kind, linkTarget, flags&flagPatch != 0)
	if err != nil {
		return err
	}
	err = r.content(file, kind)
	if err == nil {
		err = r.setMetadata(kind, file, directory, name)
	}
	if kind == unix.S_IFREG {
		r.unsynced.add(file)
	} else {
		r.unsynced.addAll()
	}
	return cmp.Or(err, file.Close())
}

// open returns a new file, or with patch an existing regular one.
func (r *receiver) open(directory int, name string, wanted uint32, linkTarget string, patch bool) (*os.File, error) {
	if patch {
		if info, err := statAt(directory, name); err != nil || kind(info) != unix.S_IFREG {
			return nil, r.in.malformed("patch")
		}
		return openAt(directory, name, unix.O_WRONLY|unix.O_NOFOLLOW)
	}
	file, err := create(directory, name, wanted, 0, linkTarget)
	if !errors.Is(err, fs.ErrExist) {
		return file, err
	}
	if err := remove(directory, name); err != nil {
		return nil, err
	}
	return create(directory, name, wanted, 0, linkTarget)
}

// content applies a file's data and holes, up to its size.
func (r *receiver) content(file *os.File, kind uint32) error {
	for dirty := 0; ; {
		op, offset := r.in.number(opData, opClose), r.in.number(0, maxOffset)
		var err error
		switch {
		case r.in.err != nil || op != opClose && kind != unix.S_IFREG:
			return r.in.malformed("file")
		case op == opClose && kind != unix.S_IFREG:
			return nil
		case op == opClose:
			return setSize(file, offset)
		case op == opHole:
			if length := r.in.number(1, segmentSize); r.in.err == nil {
				err = unix.Fallocate(fd(file), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset, length)
			}
		default:
			data := r.in.bytes(r.buffer)
			err = r.write(file, data, offset)
			if dirty += len(data); dirty >= chunk {
				startWriteback(fd(file))
				dirty = 0
			}
		}
		if err != nil {
			return err
		}
	}
}

func (r *receiver) write(file *os.File, data []byte, offset int64) error {
	if err := cmp.Or(r.in.err, r.options.Room(int64(len(data)))); err != nil {
		return err
	}
	if _, err := file.WriteAt(data, offset); err != nil {
		return cmp.Or(errors.Unwrap(err), err) // without the placeholder that openAt uses as a name
	}
	r.options.Report(int64(len(data)))
	return nil
}

// setSize avoids Truncate, which is costly even if it changes nothing.
func setSize(file *os.File, size int64) error {
	var info unix.Stat_t
	if err := unix.Fstat(fd(file), &info); err != nil || info.Size == size {
		return err
	}
	return unix.Ftruncate(fd(file), size)
}
