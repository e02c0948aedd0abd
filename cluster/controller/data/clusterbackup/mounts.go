package clusterbackup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/backup"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/internal/repoaddress"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/internal/fair"
)

const (
	probesAtOnce = 16
	probeTimeout = 20 * time.Second
)

// checkShared refuses a directory unless the nodes see a file that this machine creates in it. An
// empty mount point would otherwise pass for the mount.
func (m *Manager) checkShared(ctx context.Context, directory string) (err error) {
	switch failed := os.Mkdir(directory, 0o700); {
	case failed == nil:
		defer func() {
			if err != nil {
				_ = os.Remove(directory)
			}
		}()
	case !errors.Is(failed, fs.ErrExist):
		return fmt.Errorf("%w: %w; mount the directory on all machines", cluster.ErrInvalid, failed)
	}
	marker := filepath.Join(directory, ".ciao-probe-"+rand.Text())
	if err := os.WriteFile(marker, nil, 0o600); err != nil {
		return fmt.Errorf("%w: the controller cannot write to the directory: %w", cluster.ErrInvalid, err)
	}
	defer os.Remove(marker)
	return m.checkVisible(ctx, marker)
}

// CheckMounts refuses to settle a restored cluster while a node lacks a directory that it may have
// to restore data from.
func (m *Manager) CheckMounts(ctx context.Context) error {
	view := m.Store.Latest()
	if restoration, _ := state.LastRestoration(view); !restoration.Relocated {
		return nil
	}
	needed := map[string]bool{}
	for restore := range state.UnfinishedRestores(view) {
		b, _ := state.Backups.Get(view, restore.Source.Backup)
		child, _ := state.Repositories.Get(view, b.Repository)
		needed[child.Parent] = true
	}
	for r := range state.Repositories.OfCluster(view) {
		if where, _ := repoaddress.Parse(r.Address, true); needed[r.ID] && where.Directory != "" {
			if err := m.checkVisible(ctx, filepath.Join(where.Directory, "config")); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkVisible returns an error that names the connected, backup-capable nodes that cannot see a
// file.
func (m *Manager) checkVisible(ctx context.Context, file string) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	nodes := slices.DeleteFunc(slices.Collect(state.Nodes.All(m.Store.Latest())), func(n cluster.Node) bool {
		return n.State == cluster.NodeMissing || !slices.Contains(n.Features, cluster.FeatureBackups)
	})
	failures, slots := make([]error, len(nodes)), fair.NewSlots(probesAtOnce, probesAtOnce)
	var probes sync.WaitGroup
	for k, n := range nodes {
		probes.Go(func() {
			release, err := slots.Acquire(ctx, "")
			if failures[k] = err; err == nil {
				defer release()
				_, failures[k] = m.Tasks(ctx, n.ID, task.Request{Key: "probe/" + file, Probe: &task.Probe{Path: file}}, nil)
			}
		})
	}
	probes.Wait()
	var blind []string
	for k, err := range failures {
		switch name := state.NodeName(nodes[k]); {
		case errors.Is(err, cluster.ErrNotFound):
			blind = append(blind, name)
		case err != nil:
			return fmt.Errorf("%w: node %s could not look for %s: %w; check the node and its mount", cluster.ErrUnavailable, name, filepath.Dir(file), err)
		}
	}
	if slices.Sort(blind); len(blind) > 0 {
		return fmt.Errorf("%w: %s is not the same directory on %s as on the controller's machine; mount it on all machines",
			cluster.ErrConflict, filepath.Dir(file), strings.Join(backup.Abridge(blind), ", "))
	}
	return nil
}
