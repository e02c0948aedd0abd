package disks

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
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
		named, _, err := readHeader(path)
		if err != nil {
			return nil, err
		}
		dir := filepath.Dir(named)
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

// readHeader returns the name of the backing file and the virtual size from a qcow2 header (QEMU's
// docs/interop/qcow2.rst). Running qemu-img for each file would slow down every start.
func readHeader(path string) (backing string, bytes int64, err error) {
	f, err := os.Open(path)
	if err != nil {
		return "", 0, err
	}
	defer f.Close()
	var header struct {
		Magic, Version      uint32
		Offset              int64
		Length, ClusterBits uint32
		Size                int64
	}
	if binary.Read(f, binary.BigEndian, &header) != nil || header.Magic != 0x514649fb || header.Length > 1023 {
		return "", 0, fmt.Errorf("%s is damaged: restore it from a backup", path)
	}
	name := make([]byte, header.Length)
	_, err = f.ReadAt(name, header.Offset)
	return string(name), header.Size, err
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

// CopyDisk copies an instance's overlay without its snapshots. It takes the backing file from the
// disk's header, because the record may name a layer that a killed create did not finish. A disk
// that the user has rebased or flattened is copied whole.
func CopyDisk(ctx context.Context, l state.Layout, r *state.Record, to string) error {
	chain, err := chain(l, r)
	if err != nil {
		return err
	}
	top := chain[0]
	args := []string{"convert", "-t", "writeback", "-f", "qcow2", "-O", "qcow2", "-o", "lazy_refcounts=on"}
	if top.format != "" {
		args = append(args, "-B", top.backing, "-F", top.format)
	}
	_, err = qemuImg(ctx, append(args, "--", top.path, to)...)
	return err
}

// CopySnapshot writes an internal snapshot of an instance's disk to a new layer. The instance may
// be running, because a snapshot's clusters do not change. l.Below is the instance's layer, or one
// further down; the new layer then includes the data of those in between.
func (s Store) CopySnapshot(ctx context.Context, r *state.Record, snapshot string, l *layer.Layer) error {
	to := s.Layout.Layers().Path(l.Name, layer.DiskFile)
	backing, format := s.Layout.Below(r)
	_, err := qemuImg(ctx, "convert", "-U", "-t", "writeback", "-f", "qcow2", "-O", "qcow2", "-l", "snapshot.name="+snapshot,
		"-B", backing, "-F", format, "--", s.Layout.File(r.Name, state.DiskFile), to)
	if err == nil && l.Below != r.Layer {
		_, err = qemuImg(ctx, "rebase", "-t", "writeback", "-f", "qcow2", "-b", s.Layout.Layers().Path(l.Below, layer.DiskFile), "-F", "qcow2", "--", to)
	}
	if err != nil {
		return err
	}
	return os.Chmod(to, 0o400)
}
