package user

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"encoding/base64"
	"fmt"
	"net/netip"
	"strings"
	"sync"
	"time"

	"golang.org/x/crypto/argon2"
	"golang.org/x/sync/semaphore"
	"golang.org/x/text/unicode/norm"
)

// Bounds of password hashing, which anybody who reaches the API can cause.
const (
	maxHashing = 2
	maxQueued  = 128
	// maxQueuedByPeer keeps one machine from filling the queue.
	maxQueuedByPeer = 32
	queueTimeout    = 15 * time.Second
)

// passwordHash is an Argon2id hash with its parameters.
type passwordHash struct {
	memoryKiB, passes uint32
	lanes             uint8
	salt, key         []byte
}

const (
	hashHead = "$argon2id$v=19$m=%d,t=%d,p=%d$"
	keyBytes = 32
)

// newHash returns OWASP's parameters and a random salt. It has no key, so it matches no password.
func newHash() passwordHash {
	salt := make([]byte, 16)
	_, _ = rand.Read(salt) // it never fails
	return passwordHash{memoryKiB: 19 << 10, passes: 2, lanes: 1, salt: salt}
}

// String returns the PHC string format.
func (h passwordHash) String() string {
	encode := base64.RawStdEncoding.EncodeToString
	return fmt.Sprintf(hashHead, h.memoryKiB, h.passes, h.lanes) + encode(h.salt) + "$" + encode(h.key)
}

// parseHash reads the PHC string format. For anything else it returns a hash that matches no
// password, and takes the usual time to say so.
func parseHash(text string) (h passwordHash) {
	var rest string
	_, err := fmt.Sscanf(text, hashHead+"%s", &h.memoryKiB, &h.passes, &h.lanes, &rest)
	if err != nil || h.passes == 0 || h.lanes == 0 {
		return newHash()
	}
	salt, key, _ := strings.Cut(rest, "$")
	h.salt, _ = base64.RawStdEncoding.DecodeString(salt) // a damaged hash does not match
	h.key, _ = base64.RawStdEncoding.DecodeString(key)
	return h
}

// hasher computes a few hashes at a time, with a bounded queue.
type hasher struct {
	running *semaphore.Weighted

	mu     sync.Mutex
	queued int
	byPeer map[netip.Prefix]int
}

func newHasher() *hasher {
	return &hasher{running: semaphore.NewWeighted(maxHashing), byPeer: map[netip.Prefix]int{}}
}

func (h *hasher) hash(ctx context.Context, from Origin, password string) (string, error) {
	hash := newHash()
	key, err := h.derive(ctx, from, password, hash)
	hash.key = key
	return hash.String(), err
}

func (h *hasher) verify(ctx context.Context, from Origin, password, stored string) (bool, error) {
	hash := parseHash(stored)
	key, err := h.derive(ctx, from, password, hash)
	return err == nil && subtle.ConstantTimeCompare(key, hash.key) == 1, err
}

// derive normalizes the password, because keyboards differ in how they encode accents.
func (h *hasher) derive(ctx context.Context, from Origin, password string, with passwordHash) ([]byte, error) {
	if !h.enqueue(from.Peer, 1) {
		return nil, errBusy
	}
	defer h.enqueue(from.Peer, -1)
	ctx, cancel := context.WithTimeout(ctx, queueTimeout)
	defer cancel()
	if h.running.Acquire(ctx, 1) != nil {
		return nil, errBusy
	}
	defer h.running.Release(1)
	return argon2.IDKey([]byte(norm.NFC.String(password)), with.salt, with.passes, with.memoryKiB, with.lanes, keyBytes), nil
}

// enqueue changes the length of the queue, unless that exceeds a bound.
func (h *hasher) enqueue(peer netip.Prefix, n int) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.queued+n > maxQueued || h.byPeer[peer]+n > maxQueuedByPeer {
		return false
	}
	h.queued += n
	if h.byPeer[peer] += n; h.byPeer[peer] == 0 {
		delete(h.byPeer, peer)
	}
	return true
}
