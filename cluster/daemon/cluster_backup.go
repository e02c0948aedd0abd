package daemon

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/controller/apps/secret"
	"github.com/ciaocloud/ciao/cluster/controller/blob"
	"github.com/ciaocloud/ciao/cluster/controller/blob/mirror"
	"github.com/ciaocloud/ciao/cluster/controller/data/clusterbackup"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/backup"
	"github.com/ciaocloud/ciao/cluster/controller/store/backupfile"
	"github.com/ciaocloud/ciao/cluster/internal/outbound"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/data/restic"
	"github.com/ciaocloud/ciao/cluster/node/data/sandbox"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// clusterBackups assembles the backups of the whole cluster. It touches neither restic nor the disk
// until a repository is used.
func (e Environment) clusterBackups(authority *certs.Authority, vault *secret.Vault, files archiveFiles, tasks task.Runner) *clusterbackup.Manager {
	runner := sync.OnceValues(func() (*restic.Runner, error) {
		return newRestic(filepath.Join(e.Config.Controller.Directory, "restic"), sandbox.ControllerMark(e.Config.Name), e.Config.Network, e.Config.TimeScale)
	})
	open := func(settings task.Repository) (clusterbackup.Restic, error) {
		if err := restic.Available(); err != nil {
			return nil, fmt.Errorf("the controller's machine cannot make backups: %w", err)
		}
		runner, err := runner()
		if err != nil {
			return nil, err
		}
		return runner.Open("", settings)
	}
	return &clusterbackup.Manager{Store: files.db, Vault: vault, Keys: authority, Tasks: tasks, Open: open, Files: files}
}

// newRestic returns a runner of restic for a machine that need not be a node.
func newRestic(directory, mark string, network config.Network, timeScale float64) (*restic.Runner, error) {
	if os.Geteuid() != 0 {
		return nil, fmt.Errorf("%w: restic's sandbox needs a controller that runs as root", cluster.ErrPermission)
	}
	box, err := sandbox.Open(filepath.Join(directory, "sandbox"), mark)
	return restic.New(restic.Config{Sandbox: box, Directory: directory, Network: outbound.Network{Upstream: s3Proxy(network)}, TimeScale: timeScale}), err
}

// Prove returns proof that the sender of a request can read this machine's CA key.
func (e Environment) Prove(request any) (string, error) {
	authority, err := certs.LoadAuthority(e.Config.PKI.CAFile(), e.Config.PKI.CAKeyFile())
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return "", fmt.Errorf("%w: --cluster needs the CA key (%w); run the command as root on the controller's machine", cluster.ErrPermission, err)
	} else if err != nil {
		return "", err
	}
	return clusterbackup.Prove(authority, request)
}

// archiveFiles implements clusterbackup.Files.
type archiveFiles struct {
	Environment
	db     *store.DB
	blobs  *blob.Store
	mirror *mirror.Mirror // nil unless the store is replicated
	// The files may already have a newer key, which this repository must not get.
	authority *certs.Authority
}

// stagedArchive is beside the images, because hard links cannot cross file systems.
func (e Environment) stagedArchive() string {
	return filepath.Join(e.Config.Controller.ImagesDirectory(), "archive")
}

// Stage creates an empty directory for an archive.
func (f archiveFiles) Stage() (string, error) {
	staged := f.stagedArchive()
	if err := os.RemoveAll(staged); err != nil {
		return "", err
	}
	return staged, cluster.DiskFull(filepath.Dir(staged), os.Mkdir(staged, 0o700))
}

// Fill links the images both before and after it reads the store, to include those that are deleted
// or uploaded meanwhile.
func (f archiveFiles) Fill(ctx context.Context, directory string) error {
	if f.mirror != nil {
		f.mirror.CatchUp(ctx)
	}
	images := filepath.Join(directory, clusterbackup.ImagesName)
	settings, err := config.Format(f.Config)
	if err != nil {
		return err
	}
	if err := errors.Join(f.blobs.Link(images), os.WriteFile(filepath.Join(directory, clusterbackup.SettingsName), settings, 0o600)); err != nil {
		return cluster.DiskFull(directory, err)
	}
	write, err := backup.Begin(ctx, f.Config.Name, f.db)
	if err == nil {
		err = f.blobs.Link(images)
	}
	if err == nil {
		_, err = backupfile.Save(filepath.Join(directory, clusterbackup.StoreName), f.addAuthority(write, func() (backup.Authority, error) { return savedAuthority(f.authority) }))
	}
	return cluster.DiskFull(directory, err)
}
