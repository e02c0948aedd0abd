package clusterbackup

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apps/secret"
	"github.com/ciaocloud/ciao/cluster/controller/data/backup"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/data/restic"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

const bucket = "s3:https://s3.test/vault"

// server holds repositories, for the controller's machine and for nodes.
type server struct {
	sync.Mutex
	repositories map[string]*repository // by address
	secretKey    string
	failing      map[string]bool // tenants whose backups fail
}

func (s *server) toggleFailure(tenant string) {
	s.Lock()
	defer s.Unlock()
	s.failing[tenant] = !s.failing[tenant]
}

// storedBackups maps the id of each tenant's backup to the address of its repository.
func (s *server) storedBackups() map[string]string {
	s.Lock()
	defer s.Unlock()
	addresses := map[string]string{}
	for address, r := range s.repositories {
		for id := range r.manifests {
			addresses[id] = address
		}
	}
	return addresses
}

type repository struct {
	checkFailure error
	password     string
	archives     []restic.Snapshot
	files        map[string][]byte        // the archives' manifests, by id
	manifests    map[string]task.Manifest // of a tenant's backups, by id
}

// connection implements Restic.
type connection struct {
	*server
	settings task.Repository
}

func (c connection) with(use func(*repository)) error {
	c.Lock()
	defer c.Unlock()
	switch r := c.repositories[c.settings.Address]; {
	case c.settings.Access.SecretAccessKey != c.secretKey:
		return restic.ErrCredentials
	case r == nil:
		return restic.ErrNoRepository
	case r.password != c.settings.Access.Password:
		return restic.ErrPassword
	default:
		use(r)
		return nil
	}
}

func (c connection) Init(context.Context) (bool, error) {
	if err := c.with(func(*repository) {}); !errors.Is(err, restic.ErrNoRepository) {
		return false, err
	}
	c.Lock()
	defer c.Unlock()
	c.repositories[c.settings.Address] = &repository{password: c.settings.Access.Password, files: map[string][]byte{}, manifests: map[string]task.Manifest{}}
	return true, nil
}

func (c connection) Snapshots(context.Context) (l restic.Listing, err error) {
	err = c.with(func(r *repository) { l.Snapshots = slices.Clone(r.archives) })
	return l, err
}

func (c connection) BackupDirectory(_ context.Context, d restic.Directory, tags []string, _ restic.Progress) (restic.Saved, error) {
	data, err := os.ReadFile(filepath.Join(d.Source, ManifestName))
	id := hex.EncodeToString([]byte(rand.Text()))
	return restic.Saved{ID: id}, errors.Join(err, c.with(func(r *repository) {
		r.archives, r.files[id] = append(r.archives, restic.Snapshot{ID: id, Time: time.Now(), Tags: tags}), data
	}))
}

func (c connection) Dump(_ context.Context, id, _ string, _ int64, w io.Writer) error {
	return c.with(func(r *repository) { _, _ = w.Write(r.files[id]) })
}

func (c connection) Forget(_ context.Context, ids []string) error {
	return c.with(func(r *repository) {
		r.archives = slices.DeleteFunc(r.archives, func(s restic.Snapshot) bool { return slices.Contains(ids, s.ID) })
	})
}

func (c connection) Prune(context.Context) error { return c.with(func(*repository) {}) }

func (c connection) Check(context.Context, int) (failure error) {
	err := c.with(func(r *repository) { failure = r.checkFailure })
	return errors.Join(err, failure)
}

// task is a task.Runner. The node "blind" sees no file.
func (s *server) task(_ context.Context, node string, request task.Request, _ task.Report) (result task.Result, err error) {
	if request.Probe != nil {
		if _, err := os.Stat(request.Probe.Path); err != nil || node == "blind" {
			return result, cluster.ErrNotFound
		}
		return result, nil
	}
	if request.Backup != nil {
		time.Sleep(time.Minute) // of fake time
	}
	failure := connection{s, *request.Repository()}.with(func(r *repository) {
		switch {
		case request.Backup != nil && s.failing[request.Tenant]:
			err = errors.New("its hook failed")
		case request.Backup != nil:
			manifest := request.Backup.Manifest
			for _, part := range request.Backup.Capture.Volumes {
				part.ID = "0123456789abcdef"
				manifest.Parts = append(manifest.Parts, part)
			}
			manifest.Taken, manifest.Snapshot = time.Now(), "0123456789abcdef"
			r.manifests[manifest.ID], result = manifest, task.Result{Parts: manifest.Parts, Taken: manifest.Taken, Manifest: manifest.Snapshot}
		case request.Maintain.Init:
			panic("a node is told to create a managed repository")
		default:
			maps.DeleteFunc(r.manifests, func(id string, _ task.Manifest) bool { return slices.Contains(request.Maintain.Forget, id) })
			result.Manifests = slices.Collect(maps.Values(r.manifests))
		}
	})
	return result, errors.Join(failure, err)
}

// files implements Files.
type files struct{ directory string }

func (f files) Stage() (string, error)           { return f.directory, os.MkdirAll(f.directory, 0o700) }
func (files) Fill(context.Context, string) error { return nil }

// world is a cluster with one node, whose loops of backups run in fake time.
type world struct {
	*testing.T
	*Manager
	*server
	stop func()
}

func inWorld(t *testing.T, test func(*world)) {
	authority, err := certs.NewAuthority("test", 0)
	require.NoError(t, err)
	synctest.Test(t, func(t *testing.T) {
		test(newWorld(t, authority, &server{repositories: map[string]*repository{}, secretKey: "first", failing: map[string]bool{}}))
	})
}

func newWorld(t *testing.T, keys *certs.Authority, s *server) *world {
	db := looptest.Open(t)
	vault, err := secret.New(db, keys)
	require.NoError(t, err)
	open := func(settings task.Repository) (Restic, error) { return connection{s, settings}, nil }
	w := &world{T: t, server: s, Manager: &Manager{Store: db, Vault: vault, Keys: keys, Tasks: s.task, Open: open, Files: files{t.TempDir()}}}
	w.node("one")
	w.lead()
	return w
}

// lead begins a term.
func (w *world) lead() {
	w.stop = looptest.Lead(w, loop.Env{Store: w.Store, Tasks: w.task, Unseal: w.Vault.OpenRepository}, w.Manager.Run, backup.Run)
}

func (w *world) update(change func(store.Tx) error) {
	w.Helper()
	require.NoError(w, update(w.Context(), w.Store, change))
}

func (w *world) node(id string) {
	n := cluster.Node{ID: id, Hostname: id, State: cluster.NodeReady, Features: cluster.Features(), Roles: []cluster.NodeRole{cluster.Compute}}
	w.update(func(tx store.Tx) error { return state.Nodes.Put(tx, n) })
}

func (w *world) tenant(name string) string {
	id := uuid.NewString()
	w.update(func(tx store.Tx) error {
		return looptest.PutTenant(tx, cluster.Tenant{ID: id, Name: name, Quota: cluster.NoQuota()})
	})
	return id
}

func (w *world) volume(tenant string) cluster.Volume {
	v := cluster.Volume{ID: uuid.NewString(), Tenant: tenant, State: cluster.VolumeAvailable, Content: cluster.ContentFiles, SizeMiB: 1, Node: "one", Made: true}
	v.Name = fmt.Sprintf("v%.8s", v.ID)
	w.update(func(tx store.Tx) error { return state.Volumes.Add(tx, v) })
	return v
}

func credentials(key string) *backup.Credentials {
	return &backup.Credentials{AccessKeyID: "id", SecretAccessKey: key}
}

func (w *world) create(keep *cluster.Retention) cluster.Repository {
	w.Helper()
	r, err := w.Create(w.Context(), "vault", bucket, backup.Settings{Password: new("sesame"), Credentials: credentials("first"), Keep: keep})
	require.NoError(w, err)
	return r
}

// after lets time pass, and returns the cluster's repository.
func (w *world) after(d time.Duration) (r cluster.Repository) {
	time.Sleep(d)
	synctest.Wait()
	for r = range state.Repositories.OfCluster(w.Store.Latest()) {
	}
	return r
}

// backUp requests a run, and returns its result.
func (w *world) backUp() cluster.BackupRun {
	w.Helper()
	r := w.after(0)
	w.update(func(tx store.Tx) error { return backup.Request(tx, &r, nil) })
	return w.after(10 * time.Minute).Run
}

// archives returns the manifests of the archives, the oldest first.
func (w *world) archives() (all []Manifest) {
	w.Helper()
	c := connection{w.server, task.Repository{Address: bucket, Access: task.Access{Password: "sesame", SecretAccessKey: w.secretKey}}}
	listing, err := Archives(w.Context(), c)
	require.NoError(w, err)
	for _, s := range listing.Snapshots {
		manifest, err := ReadManifest(w.Context(), c, s.ID)
		require.NoError(w, err)
		all = append(all, manifest)
	}
	return all
}
