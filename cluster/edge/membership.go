package edge

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/edge/peer"
)

// Lifetimes of tokens.
const (
	DefaultTokenLife = 24 * time.Hour
	minTokenLife     = time.Minute
	maxTokenLife     = 365 * 24 * time.Hour
)

// Membership is what makes a machine a member. Nothing is written before Save.
type Membership struct {
	Identity *peer.Identity `json:"identity"`
	Contacts []netip.Addr   `json:"contacts,omitempty"` // members that were known at joining
}

// MembershipFile returns the file that Save writes. The daemon reads it only when it starts.
func MembershipFile(dir string) string { return filepath.Join(dir, membershipFile) }

// Load reads the membership in dir. The error is fs.ErrNotExist if there is none.
func Load(dir string) (*Membership, error) {
	m, err := readFile[Membership](dir, membershipFile)
	if err == nil && m.Identity == nil {
		err = damaged(dir, membershipFile, errors.New("it has no identity"))
	}
	if errors.Is(err, fs.ErrNotExist) {
		// Under a new id, the recorded containers would keep running, and be listed as lost.
		if rs, _ := readFile[records](dir, recordsFile); len(rs.Containers) > 0 {
			err = damaged(dir, membershipFile, errors.New("it is missing"))
		}
	}
	if err != nil {
		return nil, err
	}
	return &m, nil
}

// Create returns the first member of a new edge, or the membership that dir already has.
func Create(dir string) (*Membership, error) {
	if m, err := Load(dir); !errors.Is(err, fs.ErrNotExist) {
		return m, err
	}
	identity, err := peer.NewEdge()
	if err != nil {
		return nil, err
	}
	return &Membership{Identity: identity}, nil
}

// Join asks the member at contact to admit the machine whose address is own. If dir has a
// membership of the same edge, the machine keeps its id.
func Join(ctx context.Context, dir string, own, contact netip.Addr, token string) (*Membership, error) {
	return join(ctx, peer.Dialer{Scale: 3}, dir, own, contact, token) // the time scale is not known yet
}

func join(ctx context.Context, dialer peer.Dialer, dir string, own, contact netip.Addr, text string) (*Membership, error) {
	if contact = contact.Unmap(); contact == own.Unmap() {
		return nil, edgeapi.Errorf(cluster.ErrInvalid, "%s is this machine's own address; name a member of the edge, or start a new edge with `ciao edge create`", contact)
	}
	token, err := peer.ParseToken(text)
	if err != nil {
		return nil, err
	}
	present, err := Load(dir)
	switch {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return nil, err
	case present != nil && !present.Identity.Matches(token):
		return nil, edgeapi.Errorf(cluster.ErrConflict, "this machine is a member of another edge; run `ciao edge exit` first")
	}
	identity, contacts, err := dialer.Join(ctx, contact, token)
	if err != nil {
		return nil, err
	}
	if present != nil {
		identity = present.Identity
	}
	return &Membership{Identity: identity, Contacts: contacts}, nil
}

// Save writes the membership to dir, which it creates. It never replaces another member's.
func (m *Membership) Save(dir string) error {
	present, err := Load(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		err = prepare(dir)
	case err == nil && present.ID() != m.ID():
		err = edgeapi.Errorf(cluster.ErrConflict, "%s belongs to another member; run `ciao edge exit` first", dir)
	case err == nil && slices.Equal(present.Contacts, m.Contacts):
		return nil // a new file would restart the daemon
	}
	if err != nil {
		return cluster.DiskFull(dir, err)
	}
	return writeFile(dir, membershipFile, m)
}

// prepare writes empty records before the membership, so that missing records always mean damage.
func prepare(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if _, err := os.Stat(filepath.Join(dir, recordsFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return writeFile(dir, recordsFile, struct{}{})
}

// ID returns the member's id.
func (m *Membership) ID() string { return m.Identity.ID() }

// Token returns a token with which machines can join at any member. A zero lifetime means
// DefaultTokenLife.
func (m *Membership) Token(lifetime time.Duration) string {
	return m.Identity.Token(time.Now().Add(cmp.Or(lifetime, DefaultTokenLife))).String()
}
