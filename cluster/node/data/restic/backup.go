package restic

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/data/sandbox"
	"github.com/ciaocloud/ciao/cluster/node/storage/usage"
)

// Host is the host name of all snapshots. restic finds a snapshot's parent by host and path, and
// data moves between nodes.
const Host = "ciao"

// Progress receives the number of bytes processed, and the total. It may be nil.
type Progress func(done, total int64)

// Directory is a tree to back up.
type Directory struct {
	Source string // on this machine
	// Path is the absolute path that the snapshot records. restic reads only the files that have
	// changed since the last snapshot with this path. The snapshot's root holds only the last
	// component, so a restore creates no other directories.
	Path string
	// Live allows files to change and vanish meanwhile.
	Live        bool
	IgnoreCtime bool
}

// Saved describes a new snapshot.
type Saved struct {
	ID       string
	Bytes    int64 // the sum of its files' sizes
	Stored   int64 // bytes added to the repository; before restic 0.17, without compression
	Warnings []string
}

// BackupDirectory saves a tree, without devices and sockets. A tag must not contain a comma.
func (r *Repository) BackupDirectory(ctx context.Context, d Directory, tags []string, progress Progress) (Saved, error) {
	var lost losses
	size, err := usage.Inspect(d.Source, lost.visit)
	if err != nil {
		return Saved{}, err
	}
	if len(size.Devices) > usage.MaxDevices {
		return Saved{}, fmt.Errorf("%w: the directory has more than %d device files, which cannot be backed up; remove them", cluster.ErrTooLarge, usage.MaxDevices)
	}
	c := command{directory: path.Dir(d.Path), mounts: []sandbox.Mount{{Source: d.Source, Target: d.Path}}}
	if d.IgnoreCtime {
		c.args = append(c.args, "--ignore-ctime")
	}
	escape := strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`)
	for _, device := range size.Devices { // a restore could not create them
		c.args = append(c.args, "--exclude="+escape.Replace(path.Join(d.Path, device)))
	}
	c.args = append(c.args, "--", path.Base(d.Path))
	unread := unreadFiles{directory: d}
	var trouble error
	c.problem, c.trouble = unread.take, &trouble
	saved, err := r.backup(ctx, c, size.Bytes, tags, progress)
	switch {
	case errors.Is(err, ErrIncomplete) && unread.failed == 0 && unread.vanished > 0 && saved.ID != "":
		saved.Warnings = append(saved.Warnings, fmt.Sprintf("%d files were deleted while the directory was read", unread.vanished))
	case errors.Is(err, ErrIncomplete) && trouble != nil: // restic counts the parent snapshot's directories as files
		return Saved{}, trouble
	case errors.Is(err, ErrIncomplete):
		return Saved{}, fmt.Errorf("%w: restic could not read %d files, such as %q; check them and the node's disk", ErrIncomplete, unread.failed, r.excerpt(unread.first))
	case err != nil:
		return Saved{}, err
	case !d.Live && saved.Bytes != size.Bytes:
		return Saved{}, wrongSize(saved.Bytes, size.Bytes)
	}
	if skipped := len(size.Devices) + size.Sockets; skipped > 0 {
		saved.Warnings = append(saved.Warnings, fmt.Sprintf("%d devices and sockets were skipped", skipped))
	}
	minor, _ := r.runner.version(ctx) // the backup has checked it
	saved.Warnings = append(saved.Warnings, lost.warnings(size, minor)...)
	return saved, nil
}

// BackupStream saves exactly size bytes as a file in the snapshot's root. write may be called more
// than once, and must return when its context ends.
func (r *Repository) BackupStream(ctx context.Context, name string, size int64, tags []string, write func(context.Context, io.Writer) error, progress Progress) (Saved, error) {
	c := command{args: []string{"--force", "--stdin", "--stdin-filename", name}, input: write} // --force: look for no parent
	saved, err := r.backup(ctx, c, size, tags, progress)
	if errors.Is(err, ErrIncomplete) || err == nil && saved.Bytes != size {
		return Saved{}, wrongSize(saved.Bytes, size)
	}
	return saved, err
}

func wrongSize(got, want int64) error {
	return fmt.Errorf("%w: restic read %d bytes instead of %d; check the node's disk and try again", ErrIncomplete, got, want)
}

func (r *Repository) backup(ctx context.Context, c command, total int64, tags []string, progress Progress) (saved Saved, err error) {
	args := []string{"backup", "--json", "--host", Host}
	for _, tag := range tags {
		args = append(args, "--tag="+tag)
	}
	c.args, c.access = append(args, c.args...), appends
	var last int64
	c.lines = func(line []byte) bool {
		var m struct {
			Type       string `json:"message_type"`
			BytesDone  int64  `json:"bytes_done"`
			FilesDone  int64  `json:"files_done"`
			TotalFiles int64  `json:"total_files"`

			ID     string `json:"snapshot_id"`
			Bytes  int64  `json:"total_bytes_processed"`
			Added  int64  `json:"data_added"`
			Packed int64  `json:"data_added_packed"`
		}
		if json.Unmarshal(line, &m) != nil {
			return false
		}
		if m.Type == "summary" && validID(m.ID) {
			saved = Saved{ID: r.fullID(m.ID), Bytes: m.Bytes, Stored: cmp.Or(m.Packed, m.Added)}
			return true
		}
		before := last
		if last = m.BytesDone + m.FilesDone + m.TotalFiles; progress != nil {
			progress(min(m.BytesDone, total), total)
		}
		return last != before
	}
	if err = r.run(ctx, c); err == nil && saved.ID == "" {
		err = fmt.Errorf("%w: it did not report a snapshot; try again", ErrFailed)
	}
	if saved.ID != "" && (err == nil || errors.Is(err, ErrIncomplete)) {
		if found, err := r.count(ctx, "snapshots", []string{saved.ID}); found == 0 {
			return Saved{}, cmp.Or(err, fmt.Errorf("%w: the repository does not list the snapshot that it has accepted; check its server or mount", ErrFailed))
		}
	}
	return saved, err
}

// unreadFiles counts the files that restic could not read.
type unreadFiles struct {
	directory        Directory
	failed, vanished int
	first            string
}

func (u *unreadFiles) take(line []byte) bool {
	var m struct {
		Type         string `json:"message_type"`
		During, Item string
	}
	if json.Unmarshal(line, &m) != nil || m.Type != "error" {
		return false
	}
	// restic names an item by its absolute path, or by its path in the snapshot.
	name, absolute := strings.CutPrefix(m.Item, u.directory.Path+"/")
	if !absolute {
		name = strings.TrimPrefix(strings.TrimPrefix(m.Item, "/"), path.Base(u.directory.Path)+"/")
	}
	switch {
	case m.During == "scan": // only estimates the total
	case u.directory.Live && u.gone(name):
		u.vanished++
	default:
		u.failed++
		u.first = cmp.Or(u.first, name)
	}
	return true
}

func (u *unreadFiles) gone(name string) bool {
	root, err := os.OpenRoot(u.directory.Source)
	if err != nil {
		return false
	}
	defer root.Close()
	_, err = root.Lstat(name)
	// JSON has replaced the bytes of a name that is not UTF-8.
	return errors.Is(err, fs.ErrNotExist) && !path.IsAbs(name) && !strings.ContainsRune(name, '\uFFFD')
}
