package restic

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/data/sandbox"
	"github.com/ciaocloud/ciao/cluster/node/storage/usage"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

const restorePath = "/restore"

// Unmeasured is the Target.Bytes of a snapshot that is trusted.
const Unmeasured = -1

var hexadecimal = lazyregexp.New(`^[0-9a-f]+$`)

func validID(id string) bool { return len(id) >= 8 && len(id) <= 64 && hexadecimal.MatchString(id) }

func checkID(id string) error {
	if !validID(id) {
		return fmt.Errorf("%w: %.70q is not the id of a restic snapshot; use another backup", ErrDamaged, id)
	}
	return nil
}

// Dump writes a file in a snapshot's root, and fails if it has more than limit bytes.
func (r *Repository) Dump(ctx context.Context, id, name string, limit int64, w io.Writer) error {
	if err := checkID(id); err != nil {
		return err
	}
	tooMuch := fmt.Errorf("%w: %s has more than %d bytes; use another backup", ErrDamaged, name, limit)
	return r.run(ctx, command{args: []string{"dump", id, "/" + name}, output: limited(w, limit, tooMuch)})
}

// Read streams a file in a snapshot's root to read, which must consume all of it. It fails unless
// the file has exactly size bytes.
func (r *Repository) Read(ctx context.Context, id, name string, size int64, progress Progress, read func(context.Context, io.Reader) error) error {
	if err := checkID(id); err != nil {
		return err
	}
	output, input, err := widePipe()
	if err != nil {
		return err
	}
	file := &exactReader{from: output, size: size, ended: make(chan error, 1)}
	var last int64
	c := command{args: []string{"dump", id, "/" + name}, output: input, poll: func() (bool, error) {
		before := last
		if last = file.done.Load(); progress != nil {
			progress(last, size)
		}
		return last != before, nil
	}}
	var dumping sync.WaitGroup
	defer dumping.Wait()
	defer output.Close()
	running, cancel := context.WithCancel(ctx)
	defer cancel()
	dumping.Go(func() {
		file.ended <- r.run(running, c)
		input.Close()
	})
	err = read(ctx, file)
	if file.err != nil && file.err != io.EOF {
		return file.err // the function may have replaced it
	} else if err == nil && file.err == nil {
		return fmt.Errorf("%w: %s was not read to its end", ErrIncomplete, name)
	}
	return err
}

// exactReader reads restic's output. It ends with io.EOF only if restic has succeeded, and has
// written the expected number of bytes.
type exactReader struct {
	from  io.Reader
	size  int64
	ended chan error
	done  atomic.Int64
	err   error
}

func (r *exactReader) Read(p []byte) (n int, err error) {
	if r.err != nil {
		return 0, r.err
	}
	n, r.err = r.from.Read(p)
	done := r.done.Add(int64(n))
	if r.err == io.EOF {
		r.err = cmp.Or(<-r.ended, io.EOF)
	}
	if done > r.size || r.err == io.EOF && done < r.size {
		n, r.err = 0, fmt.Errorf("%w: a disk does not have the %d bytes of its manifest; use another backup", ErrDamaged, r.size)
	}
	return n, r.err
}

// Target says where a directory is restored.
type Target struct {
	// Path does not exist, but its parent does. Its last component is that of Directory.Path.
	Path string
	// Bytes is Saved.Bytes, or Unmeasured. A snapshot with another size is refused.
	Bytes int64
	// Warn, if not nil, is told what could not be restored exactly.
	Warn func(string)
}

// Sparse reports whether Restore leaves holes in files.
func (r *Runner) Sparse(ctx context.Context) bool {
	minor, _ := r.version(ctx) // Restore reports the error
	return minor >= 15
}

// Restore creates a directory from an untrusted snapshot. The result has no devices, and restic has
// checked the hash of all its data, but not synced it. After an error, nothing is left.
func (r *Repository) Restore(ctx context.Context, id string, to Target, progress Progress) error {
	if err := checkID(id); err != nil {
		return err
	}
	// restic may change the directory that it restores into, and put anything there.
	scratch, err := os.MkdirTemp(filepath.Dir(to.Path), ".restore-")
	if err != nil {
		return cluster.DiskFull(filepath.Dir(to.Path), err)
	}
	defer os.RemoveAll(scratch)
	g := growth{directory: scratch, limit: to.Bytes, progress: progress}
	c := command{
		args:   []string{"restore", id, "--target", restorePath},
		mounts: []sandbox.Mount{{Source: scratch, Target: restorePath, Writable: true}},
		refuse: []string{"fallocate"}, // a forged size would fill the disk instantly
		poll:   g.poll,
	}
	if r.runner.Sparse(ctx) {
		c.args = append(c.args, "--sparse")
	}
	warning, err := r.extract(ctx, c)
	if err != nil {
		return err
	}
	restored := filepath.Join(scratch, filepath.Base(to.Path))
	size, err := usage.Measure(restored) // fails unless it is a real directory
	switch {
	case errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.ELOOP):
		return fmt.Errorf("%w: it has no directory %s; use another backup", ErrDamaged, filepath.Base(to.Path))
	case err != nil:
		return err
	case len(size.Devices) > 0: // a whiteout needs no capability
		return fmt.Errorf("%w: it contains the device %.100q; use another backup", ErrDamaged, size.Devices[0])
	case to.Bytes != Unmeasured && size.Bytes != to.Bytes:
		return fmt.Errorf("%w: its files have %d bytes instead of %d; use another backup", ErrDamaged, size.Bytes, to.Bytes)
	}
	if warning != "" && to.Warn != nil {
		to.Warn(warning)
	}
	return os.Rename(restored, to.Path)
}

// extract runs `restic restore`. Extended attributes that it cannot set cause only a warning.
func (r *Repository) extract(ctx context.Context, c command) (warning string, err error) {
	minor, _ := r.runner.version(ctx) // run reports the error
	if minor >= 17 {
		c.args = append(c.args, "--json") // one line for each error, whatever the file's name
	}
	pass := func() (t targetErrors, err error) {
		c.problem = t.take
		err = r.run(ctx, c)
		return t, t.explain(r, err)
	}
	first, err := pass()
	if err == nil && first.attributes > 0 && minor >= 18 {
		// restic skips a file's remaining attributes after an error. This pass downloads no data.
		c.args = append(c.args, "--overwrite=if-changed", "--include-xattr=user.*", "--include-xattr=system.*", "--include-xattr=security.capability")
		_, err = pass()
	}
	if first.unset.count > 0 {
		warning = fmt.Sprintf("extended attributes of %d files were not restored, such as %q%s", first.unset.count, r.excerpt(first.unset.first), otherAttributes(minor))
	}
	return warning, err
}

// growth tracks a restore's progress by walking its files, because restic reports nothing before
// 0.16.
type growth struct {
	directory string
	limit     int64
	progress  Progress

	last usage.Tree
	next time.Time
}

func (g *growth) poll() (bool, error) {
	began := time.Now()
	if began.Before(g.next) {
		return false, nil
	}
	size, _ := usage.Measure(g.directory) // the final walk reports errors
	g.next = began.Add(max(50*time.Since(began), time.Second/2))
	if g.limit != Unmeasured && size.Bytes > g.limit {
		return false, fmt.Errorf("%w: its files have more than %d bytes; use another backup", ErrDamaged, g.limit)
	}
	if g.progress != nil {
		g.progress(size.Written, max(g.limit, 0))
	}
	grown := size.Written != g.last.Written || size.Entries != g.last.Entries
	g.last = size
	return grown, nil
}

// targetErrors keeps errors about a restore's target out of the repository's diagnosis.
type targetErrors struct {
	total      int  // of all errors, as restic counts them
	attributes int  // errors about extended attributes, which restic reports since 0.17.1
	unset      loss // those of them that lose an attribute

	full, device bool
	unwritten    string // the first of the other errors
}

func (t *targetErrors) take(line []byte) bool {
	text := message(line)
	if m := errorCount.FindStringSubmatch(text); m != nil {
		t.total, _ = strconv.Atoi(m[1])
	}
	is := func(errno unix.Errno) bool { return strings.HasSuffix(text, errno.Error()) }
	switch call, rest, inTarget := strings.Cut(text, " "+restorePath+"/"); {
	case is(unix.EPERM) && (call == "mknod" || text == unix.EPERM.Error()): // 0.14 does not name the call
		t.device = true
	case !inTarget:
		return false
	case is(unix.ENOENT): // restic sets the metadata of a file even if it could not download it
	case strings.HasPrefix(call, "xattr.") && !strings.Contains(rest, " system.posix_acl_"): // without its ACL, a file's mode may grant more
		if t.attributes++; call != "xattr.LRemove" { // SELinux forbids removing the label of a new file
			t.unset.add(rest)
		}
	default:
		t.full, t.unwritten = t.full || is(unix.ENOSPC) || is(unix.EDQUOT), cmp.Or(t.unwritten, text)
	}
	return true
}

// explain returns the outcome of a run that has ended with err.
func (t *targetErrors) explain(r *Repository, err error) error {
	switch {
	case t.full:
		return fmt.Errorf("%w: the node's disk is full; free some space there and try again", cluster.ErrNoCapacity)
	case t.attributes > 0 && t.attributes == t.total:
		return nil
	case !errors.Is(err, ErrFailed):
	case t.device:
		return fmt.Errorf("%w: it contains a device; use another backup", ErrDamaged)
	case t.unwritten != "":
		return fmt.Errorf("%w: the node cannot write a file: %q; check the node's disk, and try again", ErrFailed, r.excerpt(t.unwritten))
	}
	return err
}
