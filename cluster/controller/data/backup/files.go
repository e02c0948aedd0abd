package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/internal/task"
)

// Files reads a path in a snapshot or backup. It changes no row, so it never delays other work. It
// fails if the copy is deleted or moved meanwhile.
type Files struct {
	tasks   task.Runner
	node    string
	from    subject.Copy
	request task.Files
}

func (m *Manager) files(from subject.Copy, path string) (Files, error) {
	if !utf8.ValidString(path) || strings.Contains(path, "\x00") {
		return Files{}, fmt.Errorf("%w: the path must be UTF-8 text without NUL bytes; to get a file with another name, copy its directory", cluster.ErrInvalid)
	}
	mounts, err := from.Mounts()
	return Files{m.Tasks, from.Node, from, task.Files{Snapshot: from.Source.Snapshot, Mounts: mounts, Path: path}}, err
}

// SnapshotFiles prepares to read a path in a snapshot, on its node or on one that reaches Ceph.
func (m *Manager) SnapshotFiles(s cluster.Snapshot, path string) (Files, error) {
	f, err := m.files(subject.FromSnapshot(s), path)
	if err != nil {
		return f, err
	}
	if f.node == "" {
		f.node = subject.ChooseNode(m.Store.Latest(), cluster.FeatureReadCopies, s.Subject.Volumes)
	}
	switch node, err := state.Nodes.Get(m.Store.Latest(), f.node); {
	case f.node == "":
		return f, state.Conflictf("snapshot %s is in Ceph, and no connected node can mount it; use a backup, or try again when one can", s.Name)
	case err != nil || node.State == cluster.NodeMissing:
		return f, state.Conflictf("the node of snapshot %s is unreachable; use a backup, or try again when the node is back", s.Name)
	case tooOldToRead(node):
		return f, f.needsUpgrade()
	}
	return f, nil
}

// BackupFiles prepares to read a path in a backup, on any node.
func (m *Manager) BackupFiles(b cluster.Backup, path string) (Files, error) {
	f, err := m.files(subject.FromBackup(b), path)
	if err != nil {
		return f, err
	}
	view := m.Store.Latest()
	repository, err := state.Repositories.Get(view, b.Repository)
	if err != nil {
		return f, state.NoSuch("backup", b.Name)
	}
	// The repository's id selects the same node each time, which then has its index in the cache.
	nodes := slices.Collect(state.Nodes.All(view))
	if _, err := anyNode(nodes, repository.ID); err != nil {
		return f, err
	}
	node, err := anyNode(slices.DeleteFunc(nodes, tooOldToRead), repository.ID)
	if err != nil {
		return f, f.needsUpgrade()
	}
	opened, err := m.Vault.OpenRepository(repository)
	opened.ReadOnly = true
	f.node, f.request.Repository = node.ID, &opened
	return f, err
}

func tooOldToRead(n cluster.Node) bool {
	return !slices.Contains(n.Features, cluster.FeatureReadCopies)
}

func (f Files) needsUpgrade() error {
	return state.Conflictf("the node that would read %s is too old to read single files; ask an operator to upgrade it, or use `ciao create volume --from`", f.from.Title)
}

// List returns a page of a directory, or a single file. limit must be positive.
func (f Files) List(ctx context.Context, after string, limit int) (cluster.FileList, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	f.request.After, f.request.Limit = after, limit
	result, err := f.run(ctx)
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		err = fmt.Errorf("%w: %s could not be listed within %s; try again, or use `ciao cp`, which has no time limit", cluster.ErrTimeout, f.from.Title, probeTimeout)
	}
	return result.Files, err
}

// Copy writes the tar archive of a file or directory. It is complete only if there is no error.
func (f Files) Copy(ctx context.Context, followLink bool, archive io.Writer) (warnings []string, err error) {
	f.request.FollowLink, f.request.Archive = followLink, archive
	result, err := f.run(ctx)
	return result.Warnings, err
}

func (f Files) run(ctx context.Context) (task.Result, error) {
	result, err := f.tasks(ctx, f.node, task.Request{Tenant: f.from.Tenant, Files: &f.request}, nil)
	if task.IsInterrupted(err) {
		err = fmt.Errorf("its node did not finish reading it, so try again: %w", err)
	}
	if f.request.Repository != nil {
		err = conceal(err, f.request.Repository.Access)
	}
	if err = cluster.Wrap(err, "%s", f.from.Title); errors.Is(err, cluster.ErrNotFound) {
		err = cluster.About("file", f.request.Path, err)
	}
	return result, err
}
