package proxysync

import (
	"fmt"
	"log/slog"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/net/route"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/ingress/routing"
)

// keyring decrypts and parses each certificate once, and caches it while a route uses it.
type keyring struct {
	keys   loop.Keys // nil opens nothing
	logger *slog.Logger
	known  map[slot]opened // used before the last dropUnused
	used   map[slot]opened // used since
	due    time.Time       // when the first early certificate becomes valid; zero if there is none
}

// slot identifies a certificate that is replaced over time. secret is empty for an ordered one.
type slot struct{ tenant, host, secret string }

// opened is the certificate of a slot.
type opened struct {
	id string // in routing.State; empty if there is none to serve
	routing.Certificate
	notAfter time.Time
	source   string // identifies the slot's latest content, which may have been unusable
	early    bool   // that content is not valid yet, so this certificate stays in service
}

// lookUp returns what a slot holds. It calls open, with the previous content, if source is new.
func (k *keyring) lookUp(s slot, source string, open func(previous opened) opened) opened {
	c, found := k.used[s]
	if !found {
		c = k.known[s]
	}
	if c.source != source && k.keys != nil {
		c = open(c)
		c.source = source
	}
	if k.used == nil {
		k.used = map[slot]opened{}
	}
	k.used[s] = c
	return c
}

func (k *keyring) dropUnused() { k.known, k.used = k.used, nil }

// reopenEarly reports whether a certificate that was not valid yet has become valid. If so, it
// invalidates the cached entries that are marked as early.
func (k *keyring) reopenEarly(now time.Time) bool {
	if k.due.IsZero() || now.Before(k.due) {
		return false
	}
	k.due = time.Time{}
	for s, c := range k.known {
		if c.early {
			c.source = ""
			k.known[s] = c
		}
	}
	return true
}

// ordered opens a certificate that has a chain.
func (k *keyring) ordered(c cluster.HostCertificate) opened {
	return k.lookUp(slot{tenant: c.Tenant, host: c.Name}, c.Chain, func(opened) opened {
		key, ok := k.keys.OpenKey(c.Binding(), c.SealedKey)
		if !ok {
			k.logger.Warn("the key of a certificate was encrypted under another CA's key", slog.String("name", c.Name))
			return opened{}
		}
		return opened{id: c.Binding(), Certificate: routing.Certificate{Chain: c.Chain, Key: string(key)}}
	})
}

// own opens the secret that a route names. While a new value is unusable, expired or not valid yet,
// the previous one stays in service, until the secret is deleted or the leader changes.
func (k *keyring) own(view store.Reader, r route.Resolved, now time.Time) opened {
	secret, err := state.Secrets.Find(view, r.Service.Tenant, r.Certificate)
	if err != nil {
		return opened{}
	}
	id := fmt.Sprintf("secret/%s/%d", secret.ID, secret.Version)
	return k.lookUp(slot{r.Service.Tenant, r.Host, r.Certificate}, id, func(previous opened) opened {
		own, err := r.Own(view, k.keys, now)
		previous.early = own.PEM != "" && now.Before(own.NotBefore) && previous.id != ""
		if previous.early && (k.due.IsZero() || own.NotBefore.Before(k.due)) {
			k.due = own.NotBefore
		}
		if own.PEM == "" || previous.early || err != nil && previous.notAfter.After(own.NotAfter) {
			return previous
		}
		return opened{id: id, Certificate: routing.Certificate{Chain: own.PEM, Key: own.PEM}, notAfter: own.NotAfter}
	})
}
