package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/controller/apps/secret"
	"github.com/ciaocloud/ciao/cluster/controller/blob"
	"github.com/ciaocloud/ciao/cluster/controller/data/clusterbackup"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/lostnode"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/backup"
	"github.com/ciaocloud/ciao/cluster/controller/store/etcdembed"
	"github.com/ciaocloud/ciao/cluster/controller/store/memstore"
	"github.com/ciaocloud/ciao/cluster/node/data/restic"
	"github.com/ciaocloud/ciao/cluster/node/data/sandbox"
	"github.com/ciaocloud/ciao/cluster/node/storage/ceph"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// restoreMark is the prefix of a restore's cgroup names.
const restoreMark = "ciao-restore"

// Archive is a backup of a whole cluster, which `ciao init` restores on a new machine. It
// implements install.Archive, and writes nothing to its repository.
type Archive struct {
	Source   clusterbackup.Source
	ID       string          // or a prefix of it; empty is the latest
	Progress restic.Progress // may be nil
	Log      io.Writer

	repository *restic.Repository
	manifest   clusterbackup.Manifest
	settings   []byte // the backup's cluster file
}

// Origin identifies the backup that is being restored.
func (a *Archive) Origin() string { return a.Source.Address + " " + a.ID }

// Open selects the backup, and returns its cluster file. It keeps caches in directory.
func (a *Archive) Open(ctx context.Context, directory string, network config.Network, timeScale float64) (settings []byte, err error) {
	if err := restic.Available(); err != nil {
		return nil, err
	}
	runner, err := newRestic(directory, restoreMark, network, timeScale)
	if err != nil {
		return nil, err
	}
	a.Source.Trusted, a.Source.ReadOnly = true, true
	if a.repository, err = runner.Open("", a.Source); err != nil {
		return nil, err
	}
	chosen, err := clusterbackup.Choose(ctx, a.repository, a.ID)
	if err != nil {
		return nil, fmt.Errorf("repository %s: %w", a.Source.Address, err)
	}
	a.ID = chosen.ID
	if a.manifest, err = clusterbackup.ReadManifest(ctx, a.repository, a.ID); err != nil {
		return nil, err
	}
	a.settings, err = clusterbackup.Read(ctx, a.repository, a.ID, clusterbackup.SettingsName)
	return a.settings, err
}

// Close removes the sandbox's state outside that directory.
func (a *Archive) Close(ctx context.Context) error { return sandbox.Release(ctx, restoreMark) }

// Occupied reports whether the store that a cluster file names exists.
func (a *Archive) Occupied(ctx context.Context, settings config.Cluster) (bool, error) {
	e := a.environment(settings)
	if !e.external() {
		return etcdembed.Exists(e.etcdServer(nil))
	}
	b, err := e.existing(ctx)
	if err != nil {
		return false, err
	}
	occupied, err := store.Occupied(ctx, b)
	return occupied, errors.Join(err, b.Close())
}

func (a *Archive) environment(settings config.Cluster) Environment {
	settings.LogLevel = "error" // warnings such as "slow disk" are meant for a daemon's log
	return Environment{Config: settings, Log: a.Log}
}

// Restore replaces the machine's store, CA and images, while no controller runs. It returns a
// report for the operator.
func (a *Archive) Restore(ctx context.Context, settings config.Cluster) (report []string, err error) {
	e := a.environment(settings)
	site, err := e.site(ctx)
	if err != nil {
		return nil, err
	}
	saved, err := config.Parse("the backup's cluster file", a.settings)
	if err != nil {
		return nil, err
	}
	site.SharedPorts, site.EgressChanged = e.sharesPorts(), saved.Network.External != settings.Network.External
	images := settings.Controller.ImagesDirectory()
	blobs, err := blob.Open(images)
	if err != nil {
		return nil, err
	}
	staged, err := archiveFiles{Environment: e}.Stage()
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(staged)) }()
	directory := filepath.Join(staged, clusterbackup.ArchiveName)
	if err := a.repository.Restore(ctx, a.ID, restic.Target{Path: directory, Bytes: restic.Unmeasured}, a.Progress); err != nil {
		return nil, fmt.Errorf("backup %.8s: %w", a.ID, err)
	}
	db, head, err := loadStore(ctx, filepath.Join(directory, clusterbackup.StoreName))
	if err != nil {
		return nil, fmt.Errorf("the store of backup %.8s: %w", a.ID, err)
	}
	defer db.Close()
	result, err := a.relocate(ctx, db, *head.Authority, site)
	if err != nil {
		return nil, err
	}
	for image := range state.Images.All(db.Latest()) {
		if !clusterbackup.HasImage(directory, image) {
			result.Unrestored = append(result.Unrestored, "image "+image.Name+": the backup does not have its content; delete it, and upload it again")
		}
	}
	rows, err := db.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(blobs.Adopt(filepath.Join(directory, clusterbackup.ImagesName)), e.restoreAuthority(head.Authority, true)); err != nil {
		return nil, err
	}
	_, err = e.replace(ctx, rows.Rows, true)
	return a.report(head, result, settings), err
}

// site finds out which disks are still in the Ceph pool of the cluster file.
func (e Environment) site(ctx context.Context) (site lostnode.Site, err error) {
	hostname, _ := os.Hostname()
	site.Hostname = cmp.Or(e.Config.Launcher.Hostname, hostname)
	if e.Config.Storage.Ceph.Pool == "" {
		return site, nil
	}
	var ids []string
	pool, err := ceph.Open(ceph.Config(e.Config.Storage.Ceph))
	if err == nil {
		pool.TimeScale = e.Config.TimeScale
		ids, err = pool.List(ctx)
	}
	if err != nil {
		return site, fmt.Errorf("%w; let this machine reach Ceph, or change or remove storage.ceph in its cluster file, and repeat the command", err)
	}
	site.InCeph = map[string]bool{}
	for _, id := range ids {
		site.InCeph[id] = true
	}
	return site, nil
}

// loadStore opens a backup of the store in memory, as a restored one.
func loadStore(ctx context.Context, name string) (*store.DB, backup.Header, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, backup.Header{}, err
	}
	defer file.Close()
	saved, err := backup.NewReader(file)
	if err != nil {
		return nil, backup.Header{}, err
	}
	if saved.Header.Authority == nil {
		return nil, saved.Header, fmt.Errorf("%w: it has no CA key; use another backup", cluster.ErrInvalid)
	}
	memory := memstore.New()
	if _, err := store.Replace(ctx, memory.Backend(), state.MarkRestored(saved.Rows(), time.Now(), saved.Header.Time), false); err != nil {
		return nil, saved.Header, err
	}
	db, err := memory.Open(ctx, state.Schema(), slog.New(slog.DiscardHandler))
	return db, saved.Header, err
}

func (a *Archive) relocate(ctx context.Context, db *store.DB, saved backup.Authority, site lostnode.Site) (lostnode.Relocation, error) {
	authority, err := certs.ParseAuthority([]byte(saved.Certificate + saved.Key))
	if err != nil {
		return lostnode.Relocation{}, err
	}
	vault, err := secret.New(db, authority)
	if err != nil {
		return lostnode.Relocation{}, err
	}
	manager := &clusterbackup.Manager{Store: db, Vault: vault, Keys: authority}
	if err := manager.Reattach(ctx, a.manifest, a.Source); err != nil {
		return lostnode.Relocation{}, err
	}
	site.Repository = a.manifest.Repository
	return lostnode.Relocate(ctx, db, site)
}

func (a *Archive) report(head backup.Header, result lostnode.Relocation, settings config.Cluster) (lines []string) {
	const format = "2006-01-02 15:04 MST"
	say := func(format string, arguments ...any) { lines = append(lines, fmt.Sprintf(format, arguments...)) }
	say("Restored cluster %s from backup %.8s of %s.", head.Cluster, a.ID, head.Time.Format(format))
	if result.Restored > 0 {
		say("Nodes will fetch the data of %d volumes and instances; the oldest backup is of %s.", result.Restored, result.Oldest.UTC().Format(format))
	}
	if result.Kept > 0 {
		say("warning: the Ceph pool %s still has %d disks, which this cluster takes from any VM that still uses them.", settings.Storage.Ceph.Pool, result.Kept)
	}
	for _, missed := range a.manifest.Missed {
		say("warning: the backup missed %s", missed)
	}
	for _, data := range result.Unrestored {
		say("warning: not restored: %s", data)
	}
	for _, warning := range slices.Concat(result.Pinned, result.Unreachable) {
		say("warning: %s", warning)
	}
	return lines
}
