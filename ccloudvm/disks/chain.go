package disks

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/ciaocloud/ciao/ccloudvm/layer"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// relink points each qcow2 file in an instance's backing chain at the current path of the file
// below it. That completes a migration.
func (s Store) relink(ctx context.Context, r *state.Record) error {
	chain, err := chain(s.Layout, r)
	if err != nil {
		return err
	}
	for _, link := range chain {
		if link.named == link.backing {
			continue
		}
		// Running instances may share a layer. They only read it, and have read its header already.
		shared := link.path != s.Layout.File(r.Name, state.DiskFile)
		if err := setBacking(ctx, link, shared); err != nil {
			return err
		}
	}
	return nil
}

// chainLink is a qcow2 file in a backing chain.
type chainLink struct {
	path            string
	named           string // the backing file in its header
	backing, format string // the backing file that it should have
}

// chain returns an instance's disk and the layers below it.
func chain(l state.Layout, r *state.Record) (chain []chainLink, err error) {
	for path := l.File(r.Name, state.DiskFile); !slices.ContainsFunc(chain, func(seen chainLink) bool { return seen.path == path }); {
		info, err := ReadInfo(path)
		if err != nil {
			return nil, err
		}
		named, dir := info.Backing, filepath.Dir(info.Backing)
		switch store := filepath.Base(filepath.Dir(dir)); {
		case store == filepath.Base(l.Layers().Dir):
			below := l.Layers().Path(filepath.Base(dir), layer.DiskFile)
			chain, path = append(chain, chainLink{path, named, below, "qcow2"}), below
		case store == filepath.Base(l.Bases().Dir) || named == r.Image.Disk:
			return append(chain, chainLink{path, named, l.Image(r).Disk, r.Image.Format}), nil
		default: // the user has flattened or rebased it
			return append(chain, chainLink{path: path, named: named, backing: named}), nil
		}
	}
	return nil, errors.New("its backing files form a loop")
}

// setBacking rewrites the header of a qcow2 file, and nothing else.
func setBacking(ctx context.Context, l chainLink, shared bool) error {
	if shared {
		if err := os.Chmod(l.path, 0o600); err != nil {
			return err
		}
		defer os.Chmod(l.path, 0o400)
	}
	_, err := qemuImg(ctx, "rebase", "-u", "-t", "writeback", "-b", l.backing, "-F", l.format, "--", withoutBacking(l.path, !shared))
	return err
}

// withoutBacking returns a name under which qemu-img opens a qcow2 file alone.
func withoutBacking(path string, locking bool) string {
	file := map[string]any{"driver": "file", "filename": path}
	if !locking {
		file["locking"] = "off"
	}
	options, _ := json.Marshal(map[string]any{"driver": "qcow2", "backing": nil, "file": file}) // only strings
	return "json:" + string(options)
}

// CopyDisk copies an instance's overlay, or one of its snapshots. With a snapshot, the instance may
// be running, because a snapshot's clusters do not change. The backing file is taken from the
// disk's header, because the record may name a layer that a killed create did not finish. A disk
// that the user has rebased or flattened is copied whole.
func (s Store) CopyDisk(ctx context.Context, r *state.Record, snapshot, to string) error {
	chain, err := chain(s.Layout, r)
	if err != nil {
		return err
	}
	top := chain[0]
	args := []string{"convert", "-t", "writeback", "-f", "qcow2", "-O", "qcow2", "-o", "lazy_refcounts=on"}
	if snapshot != "" {
		args = append(args, "-U", "-l", "snapshot.name="+snapshot)
	}
	if top.format != "" {
		args = append(args, "-B", top.backing, "-F", top.format)
	}
	_, err = qemuImg(ctx, append(args, "--", top.path, to)...)
	return err
}

// CopyToLayer is CopyDisk for the disk of a new layer, whose Below it sets. The new layer includes
// the data of those backing layers that are of its own kind, so chains do not grow.
func (s Store) CopyToLayer(ctx context.Context, r *state.Record, snapshot string, l *layer.Layer) error {
	store := s.Layout.Layers()
	to := store.Path(l.Name, layer.DiskFile)
	chain, err := chain(s.Layout, r)
	if err == nil {
		err = s.CopyDisk(ctx, r, snapshot, to)
	}
	if err != nil {
		return err
	}
	at := 0
	for ; at < len(chain)-1; at++ {
		below := store.Load(filepath.Base(filepath.Dir(chain[at].backing)))
		if below.Fork != l.Fork || !l.Fork && below.Install == nil {
			l.Below = below.Name
			break
		}
	}
	if link := chain[at]; at > 0 {
		if _, err := qemuImg(ctx, "rebase", "-t", "writeback", "-f", "qcow2", "-b", link.backing, "-F", link.format, "--", to); err != nil {
			return err
		}
	}
	return os.Chmod(to, 0o400)
}

// SetBacking rewrites the backing file's name and format in a layer's disk that is not in use.
func SetBacking(ctx context.Context, path, backing, format string) error {
	return setBacking(ctx, chainLink{path: path, backing: backing, format: format}, true)
}
