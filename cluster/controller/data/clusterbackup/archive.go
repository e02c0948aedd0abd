package clusterbackup

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/backup"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/lostnode"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/data/restic"
)

// An archive is a restic snapshot of the directory ArchiveName, which contains the other names.
const (
	ArchiveName  = "cluster"
	ManifestName = "manifest.json"
	StoreName    = "store.backup" // as `ciao store backup --keys` writes it
	SettingsName = "cluster.yaml"
	ImagesName   = "images" // the contents of uploaded images, named by their SHA-256
)

// ArchiveVersion is the version of the format (docs/develop/formats.md).
const ArchiveVersion = 1

// Tags of an archive, which have the form KEY=VALUE.
const (
	clusterTag = "cluster" // see Manager.identity
	claimedTag = "claimed" // Repository.Claimed, in nanoseconds since 1970
)

const maxFile = 256 << 20 // that Read returns

// Source is the address and the secrets of a repository with archives.
type Source = task.Repository

// Manifest describes an archive.
type Manifest struct {
	Version    int       `json:"version"`
	Repository string    `json:"repository"` // id of its row in the store
	Taken      time.Time `json:"taken"`
	Missed     []string  `json:"missed,omitempty"`
	Tenants    []Tenant  `json:"tenants"`
}

// Tenant has the details needed to read a tenant's data with restic alone.
type Tenant struct {
	ID       string   `json:"id"`
	Name     string   `json:"name"`
	Folder   string   `json:"folder"` // of its repository, below the cluster's address
	Password string   `json:"password"`
	Backups  []Backup `json:"backups"` // the latest of each volume and instance
}

// Backup is a tenant's backup that an archive needs.
type Backup struct {
	ID    string         `json:"id"` // in its repository
	Name  string         `json:"name"`
	Taken time.Time      `json:"taken"`
	Parts []cluster.Part `json:"parts"`
}

// Files are the controller's files that go into an archive.
type Files interface {
	// Stage returns an empty directory for an archive. It removes the previous one.
	Stage() (string, error)
	// Fill writes StoreName, SettingsName and ImagesName into that directory.
	Fill(ctx context.Context, directory string) error
}

// Archives returns the archives of a repository, the oldest first.
func Archives(ctx context.Context, repository Restic) (restic.Listing, error) {
	listing, err := repository.Snapshots(ctx)
	listing.Snapshots = slices.DeleteFunc(listing.Snapshots, func(s restic.Snapshot) bool { return s.Tag(clusterTag) == "" })
	return listing, err
}

// Choose returns the archive whose id has the given prefix, or the latest if the prefix is empty.
func Choose(ctx context.Context, repository Restic, prefix string) (restic.Snapshot, error) {
	listing, err := Archives(ctx, repository)
	if err != nil {
		return restic.Snapshot{}, err
	}
	var names []string
	var chosen []restic.Snapshot
	for _, s := range slices.Backward(listing.Snapshots) {
		names = append(names, titleOf(s))
		if strings.HasPrefix(s.ID, prefix) {
			chosen = append(chosen, s)
		}
	}
	switch {
	case len(names) == 0:
		err = fmt.Errorf("%w: it holds no backup of a whole cluster; name the address that was given to `ciao create repository --cluster`", cluster.ErrNotFound)
	case prefix == "" && listing.Unreadable > 0:
		err = fmt.Errorf("%w: %d of its backups cannot be read, which may be the latest; choose with --backup from %s",
			cluster.ErrConflict, listing.Unreadable, strings.Join(backup.Abridge(names), ", "))
	case prefix != "" && len(chosen) != 1:
		err = fmt.Errorf("%w: --backup %.64q is not one of its backups; choose from %s", cluster.ErrNotFound, prefix, strings.Join(backup.Abridge(names), ", "))
	default:
		return chosen[0], nil
	}
	return restic.Snapshot{}, err
}

func titleOf(archive restic.Snapshot) string {
	return fmt.Sprintf("%.8s of %s", archive.ID, archive.Time.UTC().Format(time.DateTime))
}

// Read returns a file of an archive.
func Read(ctx context.Context, repository Restic, id, name string) ([]byte, error) {
	var data bytes.Buffer
	err := repository.Dump(ctx, id, ArchiveName+"/"+name, maxFile, &data)
	return data.Bytes(), err
}

// ReadManifest returns the manifest of an archive, and refuses a later version.
func ReadManifest(ctx context.Context, repository Restic, id string) (manifest Manifest, err error) {
	data, err := Read(ctx, repository, id, ManifestName)
	switch {
	case err != nil:
	case json.Unmarshal(data, &manifest) != nil || manifest.Version == 0:
		err = fmt.Errorf("%w: its %s cannot be read; use another backup", restic.ErrDamaged, ManifestName)
	case manifest.Version > ArchiveVersion:
		err = fmt.Errorf("%w: a later release of ciao has made it; install that release", cluster.ErrInvalid)
	}
	return manifest, cluster.Wrap(err, "backup %.8s", id)
}

// manifestOf lists the backups from which the rows of a store would be restored.
func (m *Manager) manifestOf(view store.Reader, parent string) (Manifest, error) {
	manifest := Manifest{Version: ArchiveVersion, Repository: parent, Taken: time.Now().UTC(), Tenants: []Tenant{}}
	for _, child := range childrenOf(view, parent) {
		opened, err := m.Vault.OpenRepository(child)
		if err != nil {
			return manifest, err
		}
		owner, _ := state.Tenants.Get(view, child.Tenant)
		tenant := Tenant{ID: child.Tenant, Name: owner.Name, Folder: folderOf(child.Tenant), Password: opened.Access.Password, Backups: []Backup{}}
		listed := map[string]bool{}
		need := func(id string) {
			latest, _ := lostnode.LatestBackup(view, child.Tenant, id, parent)
			b, _ := state.Backups.Get(view, latest.Source.Backup)
			if b.Repository == child.ID && !listed[b.ID] {
				listed[b.ID], tenant.Backups = true, append(tenant.Backups, Backup{backup.OriginOf(b), b.Name, b.Taken, b.Parts})
			}
		}
		for v := range state.Volumes.By(view, state.ByTenant, child.Tenant) {
			need(v.ID)
		}
		for i := range state.Instances.By(view, state.ByTenant, child.Tenant) {
			need(i.ID)
		}
		for restore := range state.Restores.By(view, state.ByTenant, child.Tenant) { // it continues after a restore of the cluster
			b, _ := state.Backups.Get(view, restore.Source.Backup)
			if restore.Finished.IsZero() && b.Repository == child.ID && !listed[b.ID] {
				listed[b.ID], tenant.Backups = true, append(tenant.Backups, Backup{backup.OriginOf(b), b.Name, b.Taken, b.Parts})
			}
		}
		manifest.Tenants = append(manifest.Tenants, tenant)
	}
	return manifest, nil
}

// save writes an archive. It returns missed, extended by any images whose content is missing.
func (m *Manager) save(ctx context.Context, db store.Store, r cluster.Repository, to Restic, missed []string, progress restic.Progress) (_ []string, err error) {
	if m.Exposed(r) {
		return missed, errExposed
	}
	identity := identityOf(m.keyOf(r.Identity))
	m.staging.Lock()
	defer m.staging.Unlock()
	// Anything created after this view has no backup. Fill links the images that the view needs.
	view := db.Latest()
	manifest, err := m.manifestOf(view, r.ID)
	if err != nil {
		return missed, err
	}
	directory, err := m.Files.Stage()
	if err != nil {
		return missed, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(directory)) }()
	if err := m.Files.Fill(ctx, directory); err != nil {
		return missed, err
	}
	for image := range state.Images.All(view) {
		if !HasImage(directory, image) && state.Images.Has(db.Latest(), image.ID) {
			missed = append(missed, "image "+image.Name+": this controller does not have its content")
		}
	}
	manifest.Missed = backup.Abridge(missed)
	data, err := json.MarshalIndent(manifest, "", "  ")
	if err == nil {
		err = os.WriteFile(filepath.Join(directory, ManifestName), data, 0o600)
	}
	if err != nil {
		return missed, cluster.DiskFull(directory, err)
	}
	tags := []string{clusterTag + "=" + identity, claimedTag + "=" + strconv.FormatInt(r.Claimed.UnixNano(), 10)}
	_, err = to.BackupDirectory(ctx, restic.Directory{Source: directory, Path: "/ciao/" + ArchiveName, IgnoreCtime: true}, tags, progress)
	return missed, err
}

// HasImage reports whether an archive's directory has an image's content, or the image needs none.
func HasImage(directory string, image cluster.Image) bool {
	info, err := os.Stat(filepath.Join(directory, ImagesName, strings.TrimPrefix(image.Digest, "sha256:")))
	return image.State != cluster.ImageActive || err == nil && info.Size() == image.Bytes
}

// claimedLater reports whether another cluster has taken a repository over, and saved an archive.
func claimedLater(r cluster.Repository, archives []restic.Snapshot) bool {
	return slices.ContainsFunc(archives, func(s restic.Snapshot) bool {
		claimed, _ := strconv.ParseInt(s.Tag(claimedTag), 10, 64)
		return claimed > r.Claimed.UnixNano() && claimed < time.Now().Add(time.Hour).UnixNano()
	})
}
