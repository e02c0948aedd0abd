package daemon

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/backup"
	"github.com/ciaocloud/ciao/cluster/controller/store/backupfile"
	"github.com/ciaocloud/ciao/cluster/controller/store/etcdtest"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// TestBackupOfAnEtcdCluster saves what a controller has in an etcd cluster, restores it there, and
// keeps the running controller's hands off it.
func TestBackupOfAnEtcdCluster(t *testing.T) {
	e := onEtcd(etcdtest.New(t))
	e.Log = io.Discard
	db, err := e.openStore(t.Context(), e.logger())
	require.NoError(t, err)
	defer db.Close()
	service, err := usecase.New(usecase.Config{Store: db})
	require.NoError(t, err)
	if _, err := service.CreateTenant(t.Context(), usecase.TenantRequest{Name: "blue"}); err != nil {
		t.Fatal(err)
	}
	name := filepath.Join(t.TempDir(), "b")
	saved, err := e.BackupStore(t.Context(), name, nil)
	if err != nil || saved.Rows < 3 || saved.Cluster != "lab" {
		t.Fatalf("%+v, %v", saved, err)
	}
	if _, err := service.CreateTenant(t.Context(), usecase.TenantRequest{Name: "green"}); err != nil {
		t.Fatal(err)
	}
	e.Config.Controller.Directory = filepath.Join(t.TempDir(), "controller")
	if _, kept, err := e.RestoreStore(t.Context(), name, backupfile.Restoring{}); !errors.Is(err, cluster.ErrExists) || kept != "" {
		t.Fatalf("over a store with rows: %v, kept in %q", err, kept)
	}
	_, kept, err := e.RestoreStore(t.Context(), name, backupfile.Restoring{Replace: true})
	require.NoError(t, err)
	// green, too
	if replaced, err := backupfile.Check(t.Context(), state.Schema(), kept); err != nil || replaced.Rows <= saved.Rows {
		t.Errorf("kept is %+v, %v", replaced, err)
	}
	<-db.Done()
	found, err := e.CheckStore(t.Context())
	if err != nil || found.Rows != saved.Rows+1 { // with the mark of the restore
		t.Errorf("%+v, %v; saved was %+v", found, err, saved)
	}
}

// TestBackupReplacesNothing: not even a file that is made while the backup is written.
func TestBackupReplacesNothing(t *testing.T) {
	source := etcdtest.New(t)
	e := onEtcd(source)
	e.Log = io.Discard
	name := filepath.Join(t.TempDir(), "b")
	_, err := backupfile.Save(name, func(w io.Writer) error {
		if err := os.WriteFile(name, []byte("mine"), 0o600); err != nil {
			return err
		}
		return e.read(t.Context(), func(write func(io.Writer) error) error { return write(w) })
	})
	if text, _ := os.ReadFile(name); !errors.Is(err, cluster.ErrExists) || string(text) != "mine" {
		t.Errorf("%v, there is %q", err, text)
	}
	if left, err := os.ReadDir(filepath.Dir(name)); err != nil || len(left) != 1 {
		t.Errorf("left: %v, %v", left, err)
	}
}

// TestHalfABackupIsNoFile: what breaks off leaves nothing behind, whether its writer noticed or
// not.
func TestHalfABackupIsNoFile(t *testing.T) {
	directory, broken := t.TempDir(), errors.New("broken")
	for _, fails := range []error{broken, nil} {
		_, err := backupfile.Save(filepath.Join(directory, "b"), func(w io.Writer) error {
			_, err := io.WriteString(w, `{"ciao_store_backup":1}`+"\n")
			return errors.Join(err, fails)
		})
		if err == nil || fails != nil && !errors.Is(err, fails) {
			t.Errorf("saved: %v", err)
		}
	}
	if left, err := os.ReadDir(directory); err != nil || len(left) > 0 {
		t.Errorf("left: %v, %v", left, err)
	}
}

func TestBackupIntoNoFolder(t *testing.T) {
	_, err := backupfile.Save(filepath.Join(t.TempDir(), "none", "b"), func(io.Writer) error {
		t.Error("the store was read for nothing")
		return nil
	})
	if !errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), "create it, or choose another path") {
		t.Errorf("%v", err)
	}
}

func TestRestoreNeedsTheKeyOfTheLastRotation(t *testing.T) {
	old, err := certs.NewAuthority("test", 0)
	require.NoError(t, err)
	next, err := old.Successor(false)
	require.NoError(t, err)
	db := looptest.Open(t)
	looptest.Write(t, db, func(tx store.Tx) error {
		return state.Claims.Put(tx, state.Claim{Key: state.SealingClaim, Owner: certs.KeyID(next.Certificate).String()})
	})
	write, err := backup.Begin(t.Context(), "lab", db)
	require.NoError(t, err)
	name := filepath.Join(t.TempDir(), "b")
	_, err = backupfile.Save(name, write)
	require.NoError(t, err)
	for ca, want := range map[*certs.Authority]error{old: cluster.ErrConflict, next: nil} {
		e := Environment{Log: io.Discard, Config: config.Cluster{Name: "lab", TimeScale: 1}}
		e.Config.PKI.Directory, e.Config.Controller.Directory = t.TempDir(), t.TempDir()
		require.NoError(t, ca.Save(e.Config.PKI.CAFile(), e.Config.PKI.CAKeyFile()))
		if _, _, err := e.RestoreStore(t.Context(), name, backupfile.Restoring{}); !errors.Is(err, want) {
			t.Errorf("with %d keys: got %v, want %v", len(ca.Keys()), err, want)
		}
	}
}
