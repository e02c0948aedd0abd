package worker

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/filecopy"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/data/restic"
	"github.com/ciaocloud/ciao/cluster/node/storage/ceph"
	"github.com/ciaocloud/ciao/cluster/node/storage/local"
)

// maxSkipped is how many skipped special files a result names.
const maxSkipped = 10

// files lists or copies files of a snapshot or backup.
func (j job) files(ctx context.Context, request task.Files) (task.Result, error) {
	ctx, release, err := j.worker.readers.admit(ctx, j.tenant)
	if err != nil {
		return task.Result{}, err
	}
	defer release()
	request.Archive = contextWriter{ctx, request.Archive}
	read := j.snapshotFiles
	if request.Repository != nil {
		read = j.backupFiles
	}
	result, err := read(ctx, request)
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return result, err
}

// contextWriter fails once its context has ended.
type contextWriter struct {
	ctx context.Context
	io.Writer
}

func (w contextWriter) Write(data []byte) (int, error) {
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	return w.Writer.Write(data)
}

func (j job) snapshotFiles(ctx context.Context, request task.Files) (task.Result, error) {
	directory, kept, err := j.findSnapshot(request.Snapshot)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return task.Result{}, err
	}
	directories := map[string]string{} // by part
	for _, p := range kept.Parts {
		if !isInCeph(p) {
			directories[p.ID] = local.PlaceIn(filepath.Join(directory, p.ID), cluster.ContentFiles).Directory
		}
	}
	return j.readParts(ctx, request, directories)
}

// readParts mounts the parts in Ceph that have no directory yet, and then reads the files.
func (j job) readParts(ctx context.Context, request task.Files, directories map[string]string) (result task.Result, err error) {
	for _, m := range request.Mounts {
		switch {
		case directories[m.Part] != "":
			continue
		case !ceph.IsClone(m.Part):
			return result, errSnapshotGone
		}
		err = j.readClone(ctx, m.Part, func(directory string) (err error) {
			directories[m.Part] = directory
			result, err = j.readParts(ctx, request, directories)
			return err
		})
		return result, err
	}
	return ReadFiles(ctx, request, func(part string) filecopy.Volume { return snapshotPart{filecopy.Directory(directories[part])} })
}

var errSnapshotGone = fmt.Errorf("%w: its node no longer has it; if it has just been moved, try again", cluster.ErrConflict)

// snapshotPart fails if its snapshot is deleted or moved during a read, which would otherwise
// succeed without some of the files.
type snapshotPart struct{ filecopy.Directory }

func (p snapshotPart) Find(ctx context.Context, name string, entry func(*tar.Header)) (*tar.Header, error) {
	h, err := p.Directory.Find(ctx, name, entry)
	return h, cmp.Or(p.check(), err)
}

func (p snapshotPart) Walk(ctx context.Context, top tar.Header, visit filecopy.Visit) error {
	err := p.Directory.Walk(ctx, top, visit)
	return cmp.Or(p.check(), err)
}

func (p snapshotPart) check() error {
	if _, err := os.Lstat(string(p.Directory)); err != nil {
		return errSnapshotGone
	}
	return nil
}

func (j job) backupFiles(ctx context.Context, request task.Files) (task.Result, error) {
	repository, err := j.repository(*request.Repository)
	if err != nil {
		return task.Result{}, err
	}
	scratch, err := j.Volumes.Stage()
	defer os.RemoveAll(scratch)
	if err != nil || os.Chmod(scratch, 0o700) != nil { // its files may be set-uid programs
		scratch = ""
	}
	open := func(part string) filecopy.Volume {
		return &restic.Files{Repository: repository, ID: part, Root: local.PlaceIn("/", cluster.ContentFiles).Directory, Scratch: scratch}
	}
	archive := &notingWriter{Writer: request.Archive}
	request.Archive = archive
	result, err := ReadFiles(ctx, request, open)
	switch { // readers take no lock, so a prune may have moved the data meanwhile
	case !errors.Is(err, restic.ErrDamaged):
		return result, err
	case !archive.written:
		return ReadFiles(ctx, request, open)
	}
	return result, fmt.Errorf("%w: some data could not be read, because the repository is being pruned or is damaged; "+
		"try again, and if that fails, run `ciao backup --verify`", cluster.ErrUnavailable)
}

// notingWriter notes whether it has been written to.
type notingWriter struct {
	io.Writer
	written bool
}

func (w *notingWriter) Write(data []byte) (int, error) {
	w.written = true
	return w.Writer.Write(data)
}

// ReadFiles lists or archives the requested files. It calls open with the id of each mounted part.
func ReadFiles(ctx context.Context, request task.Files, open func(part string) filecopy.Volume) (result task.Result, err error) {
	mounts := filecopy.Mounts{}
	for _, m := range request.Mounts {
		mounts[path.Clean("/"+m.Path)] = filecopy.Mount{Volume: open(m.Part), Root: path.Clean("/" + m.Subpath)}
	}
	if request.Limit > 0 {
		result.Files, err = mounts.List(ctx, request.Path, request.After, request.Limit)
		return result, err
	}
	skipped := 0
	err = mounts.Pack(ctx, request.Archive, request.Path, request.FollowLink, func(name string) {
		if skipped++; skipped <= maxSkipped {
			result.Warnings = append(result.Warnings, fmt.Sprintf("skipped the special file %.200q", name))
		}
	})
	if skipped > maxSkipped {
		result.Warnings = append(result.Warnings, fmt.Sprintf("skipped %d special files in all", skipped))
	}
	return result, err
}
