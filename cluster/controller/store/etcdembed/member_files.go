package etcdembed

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"go.etcd.io/etcd/server/v3/storage/datadir"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// record says which replicated store a directory belongs to. It lies among etcd's files, so that
// one rename moves both. A store that was never started with Peers, or was restored since, has
// none.
type record struct {
	// Token is random. Stores cannot be told apart by etcd's cluster id, which is the same for all
	// that began as a lone server.
	Token string `json:"token"`
	// Ticket and Members are the arguments of PrepareJoin; the first member has neither.
	Ticket  string   `json:"ticket,omitempty"`
	Members []string `json:"members,omitempty"`
}

func recordFile(files string) string { return filepath.Join(files, "membership.json") }

func (c Config) record() (record, error) {
	return statefile.ReadJSON[record](recordFile(c.files()))
}

// hasLog reports whether etcd has made its write-ahead log, which it does in one step. Before
// that, a member has acknowledged nothing.
func hasLog(files string) bool { return wal.Exist(datadir.ToWALDir(files)) }

// share prepares the directory for a member, and gives a lone store its token.
func (c Config) share() (record, error) {
	if err := c.adopt(); err != nil {
		return record{}, err
	}
	r, err := c.record()
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return r, fmt.Errorf("read the store's token; demote this controller and promote it again: %w", err)
	}
	if r.Ticket == "" && !c.complete(c.files()) {
		return r, fmt.Errorf("there is no store to share with other controllers; demote this controller and promote it again, "+
			"or restore a backup (`ciao store restore`) if the others are gone too: %w", store.ErrNotFound)
	}
	if r.Token == "" {
		r.Token = rand.Text()
		if err := statefile.WriteJSON(recordFile(c.files()), r, true); err != nil {
			return r, fmt.Errorf("save the store's token: %w", err)
		}
	}
	return r, c.finish()
}

// complete reports whether files holds a store, rather than the remains of an interrupted first
// start.
func (c Config) complete(files string) bool {
	unfinished, _ := exists(c.unfinished())
	established, _ := exists(c.established())
	return hasLog(files) && (established || !unfinished)
}

// checkAlone refuses to run a store that has other members as a lone server.
func (c Config) checkAlone() error {
	if shared, err := exists(recordFile(c.files())); !shared || err != nil {
		return err
	}
	if hasLog(c.files()) {
		alone, err := soleMember(c.files())
		if alone || err != nil {
			return err
		}
	}
	return fmt.Errorf("the store has other members, but controller.store.listen is not set; put it back into the cluster file, "+
		"and, if the others are lost for good, then run `ciao store backup --stopped` and `ciao store restore --force`: %w", store.ErrConflict)
}

// PrepareJoin prepares a directory, so that the next Start with Peers joins the store with the
// given token. That store must have added the member's address with [Server.AddLearner]; members
// are the addresses of some of its members. If the directory has been prepared with this ticket
// before, the member keeps its files. Any other store moves to a folder "earlier-…".
func PrepareJoin(dir, ticket, token string, members []string) error {
	if ticket == "" || token == "" || len(members) == 0 {
		return fmt.Errorf("joining a store needs a ticket, its token and a member's address: %w", cluster.ErrInvalid)
	}
	c, wanted := Config{Dir: dir}, record{Token: token, Ticket: ticket, Members: members}
	if r, err := c.record(); err == nil && r.Ticket == ticket && r.Token == token {
		if hasLog(c.files()) || slices.Equal(r.Members, members) {
			return nil
		}
		return statefile.WriteJSON(recordFile(c.files()), wanted, true)
	}
	c, lock, err := c.own()
	if err != nil {
		return err
	}
	if err := errors.Join(c.prepareJoin(wanted), lock.Close()); err != nil {
		return fmt.Errorf("prepare %s for joining the store: %w", dir, err)
	}
	return nil
}

// prepareJoin may be interrupted after each step.
func (c Config) prepareJoin(r record) error {
	if err := c.adopt(); err != nil {
		return err
	}
	joining := filepath.Join(c.Dir, "joining")
	if err := os.MkdirAll(joining, 0o700); err != nil {
		return err
	}
	if err := statefile.WriteJSON(recordFile(joining), r, true); err != nil {
		return err
	}
	// Clear the marker of an interrupted first start, or a lone server would delete the member's
	// files.
	if err := c.finish(); err != nil {
		return err
	}
	aside := filepath.Join(c.Dir, "earlier-"+time.Now().UTC().Format("20060102T150405.000000"))
	if err := os.Rename(c.files(), aside); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.Rename(joining, c.files()); err != nil {
		return err
	}
	return syncDir(c.Dir)
}

// Erase removes a data directory with all its stores. If a server runs on it, the error is
// store.ErrConflict. After an interruption, no server starts from the remains.
func Erase(dir string) error {
	if there, err := exists(dir); !there || err != nil {
		return err
	}
	lock, err := lockDir(dir)
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := (Config{Dir: dir}).erase(lock.Path()); err != nil {
		return fmt.Errorf("erase the store in %s: %w", dir, err)
	}
	_ = unix.Rmdir(dir) // a mount point or a link stays
	return nil
}

func (c Config) erase(lock string) error {
	for _, files := range []string{c.restored(), c.files()} {
		if err := os.Rename(files, filepath.Join(c.Dir, "erasing-"+rand.Text())); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	entries, err := os.ReadDir(c.Dir)
	if err := errors.Join(err, syncDir(c.Dir)); err != nil {
		return err
	}
	for _, entry := range entries {
		if name := filepath.Join(c.Dir, entry.Name()); name != lock {
			err = errors.Join(err, os.RemoveAll(name))
		}
	}
	return errors.Join(err, os.Remove(lock), syncDir(c.Dir))
}
