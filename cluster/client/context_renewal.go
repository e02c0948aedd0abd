package client

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/statefile"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// renewTimeout bounds how long a renewal delays a response.
const renewTimeout = 10 * time.Second

// renewal keeps a saved context working while its cluster replaces the CA. All copies of a client
// share one.
type renewal struct {
	mu   sync.Mutex
	seen string // the last api.AuthoritiesHeader
}

// follow renews the client's context if a response names other CAs than it has. It ignores errors:
// the next command tries again, and the operator sees which logins are left.
func (r *renewal) follow(ctx context.Context, config Config, response *http.Response) {
	ids := response.Header.Get(api.AuthoritiesHeader)
	if ids == "" || config.Context == "" || !r.mu.TryLock() {
		return
	}
	defer r.mu.Unlock()
	contexts, err := UserContexts()
	if ids == r.seen || err != nil || config.Certificate != contexts.File(config.Context) || !contexts.writable(config.Context) {
		return
	}
	r.seen = ids
	ctx, cancel := context.WithTimeout(ctx, renewTimeout)
	defer cancel()
	_ = contexts.renew(ctx, config, ids)
}

func (c Contexts) renew(ctx context.Context, config Config, ids string) error {
	name := config.Context
	config.Context = "" // the following clients save nothing
	call := func() (api.Certificate, error) {
		client, err := New(config)
		if err != nil {
			return api.Certificate{}, err
		}
		defer client.Close()
		return client.ForTenant("").RenewCertificate(ctx)
	}
	if login, err := c.Load(name); err != nil || login.has(ids) {
		return err
	}
	return c.locked(ctx, func() error {
		login, err := c.Load(name)
		if err != nil {
			return err
		}
		issued, err := call()
		if err == nil {
			err = login.Adopt(issued)
		}
		if err == nil {
			err = statefile.Write(c.File(name), login.Encode(), true)
		}
		if err == nil {
			_, err = call() // shows the cluster that the new certificate is saved
		}
		return err
	})
}

// has reports whether a login is up to date with an api.AuthoritiesHeader.
func (l Login) has(ids string) bool {
	own, _ := certs.Trust(l.CAs).Split(l.Certificate)
	return strings.HasPrefix(ids, certs.AuthorityID(l.Certificate)) && (len(own) == 0 || own.IDs() == ids)
}

// Adopt takes a certificate that was just issued for the login's key. If the login trusts a CA of
// that cluster, it also takes the cluster's present CAs.
func (l *Login) Adopt(issued api.Certificate) (err error) {
	if l.Certificate, err = certs.ParseCertificate([]byte(issued.Certificate)); err != nil {
		return err
	}
	if own, foreign := certs.Trust(l.CAs).Split(l.Certificate); len(own) > 0 && issued.Authorities != "" {
		if own, err = certs.ParseCertificates([]byte(issued.Authorities)); err != nil {
			return err
		}
		l.CAs = append(own, foreign...)
	}
	_, err = l.keyPair()
	return err
}
