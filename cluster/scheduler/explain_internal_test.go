package scheduler

import (
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/ssntp"
	"github.com/ciaocloud/ciao/ssntp/ssntptest"
)

// If explain blocked while all rehearsals are busy, synctest would report a deadlock.
func TestWaitingExplanationsDoNotBlockTheConnection(t *testing.T) {
	ca := ssntptest.NewCA(t)
	server := ssntp.ServerConfig{Certificate: ssntptest.Source(ca.Certificate(ssntp.NewID(), ssntp.RoleScheduler)), Roots: ca.Roots()}
	synctest.Test(t, func(t *testing.T) {
		s, err := New(Config{Server: server, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		for range maxRehearsals {
			s.rehearsing <- struct{}{}
		}
		for range maxExplains + 1 {
			s.explain(ssntp.NewID(), payload.Explain{})
		}
		if s.explains.TryGo(func() error { return nil }) {
			t.Errorf("more than %d requests can wait", maxExplains)
		}
		<-s.rehearsing
		if err := s.explains.Wait(); err != nil {
			t.Error(err)
		}
	})
}
