// Package mesh keeps a node's links to the other members as the leader wants them, and reports how
// far it has come.
//
// It saves the leader's last message before it reports anything, so a node that reboots needs no
// controller. A node that has begun to encrypt never sends clear text again, whatever it is told.
package mesh

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/internal/statefile"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Config configures a [Keeper]. File and Network are required.
type Config struct {
	File    string
	Network network.MeshNetwork
	Public  bool // see cluster.MeshStatus
	Logger  *slog.Logger
}

const (
	retryEvery   = time.Second
	encryptEvery = 5 * time.Second // between repairs while tunnels depend on them
	repairEvery  = 30 * time.Second
	// leaderlessAfter is longer than an election takes.
	leaderlessAfter = 10 * time.Second
)

// Keeper keeps the links of one node. Its methods may be called from many goroutines.
type Keeper struct {
	config Config
	wake   chan struct{}

	// These belong to the goroutine that applies.
	saved    uint64 // the version on the disk
	answered map[cluster.MeshPeer]bool

	mu      sync.Mutex
	wanted  payload.Mesh
	unknown bool      // the file is damaged, and the leader has sent nothing yet
	lost    time.Time // since when there is no leader; zero while there is one
	found   time.Time // when the node last connected to one
	status  cluster.MeshStatus
	version uint64 // that was applied last
}

// Open reads the saved state, and changes nothing.
func Open(config Config) *Keeper {
	config.Logger = cmp.Or(config.Logger, slog.New(slog.DiscardHandler))
	k := &Keeper{config: config, wake: make(chan struct{}, 1), answered: map[cluster.MeshPeer]bool{}, lost: time.Now()}
	var err error
	if k.wanted, err = statefile.ReadJSON[payload.Mesh](config.File); err != nil && !errors.Is(err, fs.ErrNotExist) {
		config.Logger.Error("cannot read whether tunnels are encrypted; they stay closed until the controller says so", "error", err)
		k.unknown = true
	}
	k.saved = k.wanted.Version
	return k
}

// Seed prepares the file of a node that joins, so that it sends no clear text before the leader has
// told it anything. It leaves a file that already encrypts alone.
func Seed(file string, step cluster.Encryption) error {
	present, err := statefile.ReadJSON[payload.Mesh](file)
	if !step.Encrypts() || err == nil && present.Encryption.Encrypts() {
		return nil
	}
	return statefile.WriteJSON(file, payload.Mesh{Encryption: step}, true)
}

// Take accepts a message of the leader, and does not wait.
func (k *Keeper) Take(told payload.Mesh) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if own := k.wanted.Encryption; own.Encrypts() && !told.Encryption.Reached(own) {
		if !told.Encryption.Encrypts() {
			return // its store was restored; it catches up from the nodes' reports
		}
		told.Encryption = own
	}
	k.wanted, k.unknown = told, false
	k.wakeUp()
}

// SetConnected says whether the node is connected to a leader.
func (k *Keeper) SetConnected(connected bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if connected {
		k.lost, k.found = time.Time{}, time.Now()
	} else if k.lost.IsZero() {
		k.lost = time.Now()
	}
	k.wakeUp()
}

// Connected returns when the node last connected to a leader.
func (k *Keeper) Connected() time.Time {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.found
}

func (k *Keeper) wakeUp() {
	select {
	case k.wake <- struct{}{}:
	default:
	}
}

// Encryption returns the step that the node has reached, or is about to take.
func (k *Keeper) Encryption() cluster.Encryption {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.wanted.Encryption
}

// Status returns the node's report, and the version of the mesh that it describes.
func (k *Keeper) Status() (cluster.MeshStatus, uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.status, k.version
}

// ReplaceKey deletes the file with the node's private key, and waits until Run has made another.
func (k *Keeper) ReplaceKey(ctx context.Context, file string) error {
	before, _ := k.Status()
	if err := os.RemoveAll(file); err != nil {
		return err
	}
	k.wakeUp()
	for now := before; now.Key != "" && now.Key == before.Key; now, _ = k.Status() {
		if err := wait.Sleep(ctx, 20*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}

// Apply converges once. Call it before the node has any tunnel, and not while Run runs.
func (k *Keeper) Apply(ctx context.Context) { k.apply(ctx) }

// Run applies each change, and repairs what other programs undo, until ctx ends. It calls changed
// whenever Status may have changed. disturbed, which may be nil, requests a repair.
func (k *Keeper) Run(ctx context.Context, disturbed <-chan struct{}, changed func()) {
	for {
		applied := k.apply(ctx)
		changed()
		if k.test(ctx, applied) {
			changed()
		}
		select {
		case <-ctx.Done():
			return
		case <-k.wake:
		case <-disturbed:
		case <-time.After(k.pause()):
		}
	}
}

func (k *Keeper) pause() time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	switch {
	case k.status.Problem != "", k.status.Encryption == cluster.EncryptionPreparing, !k.lost.IsZero() && time.Since(k.lost) < 2*leaderlessAfter:
		return retryEvery
	case k.status.Encryption != "":
		return encryptEvery
	}
	return repairEvery
}

// apply saves and applies the wanted state, and returns it.
func (k *Keeper) apply(ctx context.Context) payload.Mesh {
	k.mu.Lock()
	wanted, before := k.wanted, k.status
	links := network.Mesh{
		Encryption: wanted.Encryption, Members: wanted.Members, Peers: wanted.Peers, Blocked: k.unknown,
		Leaderless: !k.lost.IsZero() && time.Since(k.lost) >= leaderlessAfter,
	}
	k.mu.Unlock()
	var unsaved error
	if wanted.Version != k.saved {
		if unsaved = cluster.Wrap(statefile.WriteJSON(k.config.File, wanted, true), "save the list of members"); unsaved == nil {
			k.saved = wanted.Version
		}
	}
	key, err := k.config.Network.Apply(ctx, links)
	status := cluster.MeshStatus{Public: k.config.Public, Encryption: wanted.Encryption, Key: cmp.Or(key, before.Key)}
	if wanted.Encryption == "" {
		status.Key = ""
	}
	if unsaved != nil && wanted.Encryption != before.Encryption { // a reboot would undo the step
		status.Encryption, err = before.Encryption, cmp.Or(err, unsaved)
	}
	if err != nil && ctx.Err() == nil {
		if status.Problem = err.Error(); status.Problem != before.Problem {
			k.config.Logger.Error("cannot apply the links to the other machines; retrying", "error", err)
		}
	}
	if status.Encryption == cluster.EncryptionPreparing && err == nil {
		status.Tested, status.Unreached = before.Tested, before.Unreached
	} else {
		clear(k.answered)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.status, k.version = status, wanted.Version
	return wanted
}

// test asks the peers through WireGuard while the node prepares, and reports whether it has.
func (k *Keeper) test(ctx context.Context, applied payload.Mesh) bool {
	status, _ := k.Status()
	if status.Encryption != cluster.EncryptionPreparing || status.Problem != "" || status.Tested == applied.Version {
		return false
	}
	if status.Tested != 0 { // the change is delayed, and earlier answers may no longer hold
		clear(k.answered)
	}
	var asked []netip.Addr
	for _, peer := range applied.Peers {
		if peer.Key != status.Key && !k.answered[peer] {
			asked = append(asked, peer.Address)
		}
	}
	unreached, err := k.config.Network.Unreached(ctx, asked)
	if err != nil { // the node's network is not ready yet
		return false
	}
	for _, peer := range applied.Peers {
		k.answered[peer] = !slices.Contains(unreached, peer.Address)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.status.Tested, k.status.Unreached = applied.Version, (netip.Addr{}); len(unreached) > 0 {
		k.status.Tested, k.status.Unreached = 0, unreached[0]
	}
	return true
}
