package usecase

import (
	"context"
	"crypto/x509"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/reconciler"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/ssntp"
)

// revocationList is a list that changes.
type revocationList struct{ text atomic.Pointer[string] }

func (*revocationList) HasID(ssntp.ID) bool { return false }

func (l *revocationList) List() []byte {
	if text := l.text.Load(); text != nil {
		return []byte(*text)
	}
	return nil
}

func (*revocationList) Check(*x509.Certificate) error { return nil }

func (l *revocationList) set(text string) { l.text.Store(&text) }

// Everybody is told of the list within a second of its change, a node that comes when it comes, and
// nobody of no list.
func TestRevocationsAreTold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		db := looptest.Open(t)
		list := &revocationList{}
		r, err := reconciler.New(reconciler.Config{Store: db, Revocations: list})
		if err != nil {
			t.Fatal(err)
		}
		fake := newFakeCluster(ctx)
		var told []string
		fake.drop = func(_ int, f ssntp.Frame, toController bool) bool {
			if f.Operand != ssntp.Revoke || toController {
				return false
			}
			to := "all"
			if !f.Destination.IsZero() {
				to = "one"
			}
			told = append(told, to+" "+string(decoded[payload.Revoke](f).List))
			return true
		}
		done := make(chan error, 1)
		go func() { done <- r.Run(ctx, fake) }()
		defer func() { cancel(); <-done }()
		fake.attach(r)
		expect := func(want ...string) {
			t.Helper()
			time.Sleep(3 * time.Second)
			fake.with(func() {
				if len(told) != len(want) || len(want) > 0 && told[0] != want[0] {
					t.Errorf("told %q, want %q", told, want)
				}
				told = nil
			})
		}
		fake.addNode(1)
		expect()
		list.set("first")
		expect("all first")
		list.set("second")
		expect("all second")
		fake.addNode(2)
		expect("one second")
		time.Sleep(time.Minute)
		expect("all second")
	})
}
