package acme

import (
	"context"
	"errors"
	"hash/crc32"
	"log/slog"
	"time"

	protocol "github.com/mholt/acmez/v3/acme"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// askEvery is the usual interval between requests for renewal information (RFC 9773).
const askEvery = 6 * time.Hour

// schedule sets the times of a new certificate. Its life counts from now, because CAs backdate
// NotBefore. The first request for renewal information waits, so that a CA that always suggests an
// immediate renewal cannot cause a stream of orders.
func schedule(c *cluster.HostCertificate, informs bool, now time.Time) {
	life := c.NotAfter.Sub(now)
	c.RenewAt = now.Add(life / 3 * 2)
	if informs {
		c.AskAt = now.Add(min(askEvery, life/6))
	}
}

// reschedule follows the CA's renewal information, but leaves a quarter of the life for retries.
func reschedule(c *cluster.HostCertificate, info protocol.RenewalInfo, now time.Time) {
	life, interval := c.NotAfter.Sub(c.NotBefore), askEvery
	if info.RetryAfter != nil {
		interval = min(max(info.RetryAfter.Sub(now), time.Minute), day)
	}
	c.AskAt = now.Add(min(interval, max(life/6, time.Second)))
	if window := info.SuggestedWindow; info.HasWindow() {
		// The time within the window is pseudo-random but stable: drawing it anew at each request
		// would bias it towards the start.
		fraction := float64(crc32.ChecksumIEEE([]byte(c.Chain))) / (1 << 32)
		c.RenewAt = window.Start.Add(time.Duration(fraction * float64(window.End.Sub(window.Start)))).UTC()
		if latest := c.NotAfter.Add(-life / 4); c.RenewAt.After(latest) {
			c.RenewAt = latest
		}
	}
}

// askAll fetches the renewal information of certificates. Without an answer, RenewAt stays as it
// is.
func (m *manager) askAll(ctx context.Context, settings cluster.Ingress, names []string) error {
	s := m.connect(settings)
	defer s.close()
	var failed error // an error that would recur, so the other certificates skip this turn
	for _, name := range names {
		asked, _ := state.HostCertificates.Get(m.env.Store.Latest(), name)
		leaf := leafOf(asked)
		var info protocol.RenewalInfo
		if leaf != nil && failed == nil && asked.Directory == directory(settings) {
			limited, cancel := context.WithTimeout(ctx, m.scaled(requestDeadline))
			var err error
			if info, err = s.GetRenewalInfo(limited, leaf); err != nil && ctx.Err() == nil {
				m.env.Logger.Info("no renewal information", slog.String("certificate", name), slog.Any("error", err))
			}
			if limited.Err() != nil || s.demand > 0 || errors.Is(err, protocol.ErrUnsupported) {
				failed = err
			}
			cancel()
		}
		err := m.update(ctx, func(tx store.Tx) error {
			c, err := state.HostCertificates.Get(tx, name)
			if err != nil || c.Chain != asked.Chain {
				return nil
			}
			now := time.Now().UTC()
			if s.demand > 0 {
				info.RetryAfter = new(now.Add(s.demand))
			}
			reschedule(&c, info, now)
			return state.HostCertificates.Put(tx, c)
		})
		if err != nil {
			return err
		}
	}
	return nil
}
