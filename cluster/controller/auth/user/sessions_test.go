package user

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/memstore"
)

func TestInvitationWorksOnceWithinThreeDays(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		ctx := t.Context()
		expired := f.invited("ann@blue", "")
		time.Sleep(InvitationLife)
		f.want(ErrDenied, errOf(f.AcceptInvitation(ctx, expired.Token, secret, "", home)))
		replaced, _ := f.Invite(ctx, f.ofBlue, blue, "ann")
		invited, _ := f.Invite(ctx, f.ofBlue, blue, "ann")
		f.want(ErrDenied, errOf(f.CheckInvitation(ctx, replaced.Token)))
		f.want(cluster.ErrInvalid, errOf(f.AcceptInvitation(ctx, invited.Token, "short", "", home)))

		results := make(chan Login)
		for range 2 {
			go func() {
				login, _ := f.AcceptInvitation(ctx, invited.Token, secret, "", home)
				results <- login
			}()
		}
		token := (<-results).Token + (<-results).Token // valid only if exactly one succeeded
		f.caller(token)

		r := f.latest()
		stored, _ := json.Marshal([]any{invited.User, slices.Collect(state.Users.All(r)), slices.Collect(state.Sessions.All(r))})
		if text := string(stored); strings.Contains(text, "ciao_") || strings.Contains(text, secret) || !strings.Contains(text, "$argon2id$v=19$m=19456,t=2,p=1$") {
			t.Errorf("stored: %s", text)
		}

		f.want(nil, errOf(f.Invite(ctx, f.ofBlue, blue, "ann")))
		f.ended(token)
		f.want(ErrDenied, errOf(f.LogIn(ctx, "ann@blue", secret, "", home)))
	})
}

func TestLogInAndChangePassword(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		ctx := t.Context()
		const composed, decomposed = "caf\u00e9 au lait, no sugar", "cafe\u0301 au lait, no sugar"
		first, err := f.AcceptInvitation(ctx, f.invited("ann@blue", "").Token, composed, "", home)
		f.want(nil, err)
		second, err := f.LogIn(ctx, " Ann@Blue ", decomposed, "", home)
		f.want(nil, err)
		f.invited("bob@blue", "")
		for name, password := range map[string]string{"ann@green": composed, "ann@" + blue: composed, "bob@blue": ""} {
			f.want(errPassword, errOf(f.LogIn(ctx, name, password, "", home)))
		}

		f.want(cluster.ErrPermission, f.ChangePassword(ctx, f.ofBlue, composed, secret, home))
		f.want(cluster.ErrInvalid, f.ChangePassword(ctx, second.Caller, "wrong", secret, home))
		f.want(nil, f.ChangePassword(ctx, second.Caller, composed, secret, home))
		f.ended(first.Token)
		f.caller(second.Token)
		f.want(nil, errOf(f.LogIn(ctx, "ann@blue", secret, "", home)))

		for range MaxAttempts - 1 { // the wrong current password was the first
			f.want(errPassword, errOf(f.LogIn(ctx, "ann@blue", composed, "", home)))
		}
		f.want(ErrThrottled, errOf(f.LogIn(ctx, "ANN@blue", secret, "", home)))
		time.Sleep(attemptPeriod)
		f.want(nil, errOf(f.LogIn(ctx, "ann@blue", secret, "", home)))
	})
}

func TestWeakPasswords(t *testing.T) {
	for password, good := range map[string]bool{
		"fourteen chars":                                  false,
		"fifteen letters":                                 true,
		"e\u0301 fourteen char":                           true,
		"e\u0301 thirteen cha":                            false,
		"passwordpassword":                                false,
		"ééééééééééééééé":                                 false,
		"123456789012345":                                 false,
		"annabelle@engineeringannabelle@engineering12345": false,
		"annabelle annabelle!":                            false,
		"engineering.annabelle.1234567890":                false,
		"annabelle walks her ferret":                      true,
		"Annabelle@engineering":                           false,
		"я люблю длинные пароли":                          true,
		"password password is weak":                       true,
	} {
		if err := checkPassword(password, "annabelle@engineering"); (err == nil) != good {
			t.Errorf("%q: %v", password, err)
		}
	}
}

func TestBoundsOnAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var a attempts
		admitted := func(want int, attempt func(i int) (string, Origin)) {
			t.Helper()
			got := 0
			for i := range 200 {
				name, from := attempt(i)
				if _, ok := a.take(name, from, false); ok {
					got++
				}
			}
			if got != want {
				t.Errorf("%d attempts were admitted, want %d", got, want)
			}
		}
		nth := func(i int) string { return fmt.Sprint("203.0.113.", i) }
		admitted(MaxAttempts, func(int) (string, Origin) { return "ann", home })
		admitted(maxAttemptsByPeer, func(i int) (string, Origin) { return "ann", origin("192.0.2.9", nth(i)) })
		admitted(MaxAttempts, func(int) (string, Origin) { return "ann", origin("192.0.2.1", "198.51.100.2") })
		admitted(maxAttemptsByName, func(i int) (string, Origin) { return "bob", origin(nth(i), nth(i)) })
		admitted(maxAttemptsOnAll, func(i int) (string, Origin) { return nth(i), origin("192.0.2.7", "192.0.2.7") })
		if _, ok := a.take("bob", home, true); !ok {
			t.Error("strangers lock bob out at home")
		}

		time.Sleep(attemptPeriod)
		refund, _ := a.take("ann", home, false)
		if refund(); len(a.counters) != 0 {
			t.Errorf("%d counters are left", len(a.counters))
		}
	})
}

func TestQueueOfHashesIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHasher()
		h.running.TryAcquire(maxHashing)
		results := make(chan error, 1000)
		flood := func(peer int) {
			for range 50 {
				go func() {
					results <- errOf(h.verify(t.Context(), origin(fmt.Sprint("192.0.2.", peer), "192.0.2.1"), secret, ""))
				}()
			}
			synctest.Wait()
		}
		if flood(0); len(results) != 50-maxQueuedByPeer {
			t.Errorf("%d of one peer were refused", len(results))
		}
		for peer := range 9 {
			flood(peer + 1)
		}
		if len(results) != 500-maxQueued {
			t.Errorf("%d were refused", len(results))
		}
		time.Sleep(queueTimeout)
		if synctest.Wait(); len(results) != 500 || len(h.byPeer) != 0 {
			t.Errorf("after the timeout: %d results, peers %v", len(results), h.byPeer)
		}
	})
}

func TestSessionsEnd(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		used := f.active("ann@blue", owner)
		idle, left := f.session(used.User.ID), f.session(used.User.ID)
		f.want(nil, f.LogOut(t.Context(), left.Caller))
		f.ended(left.Token)

		time.Sleep(noteEvery - time.Second)
		before := f.latest().Revision()
		if f.caller(idle.Token); f.latest().Revision() != before {
			t.Error("an early use was written")
		}
		time.Sleep(SessionIdle - noteEvery)
		f.want(nil, errOf(f.CheckToken(t.Context(), idle.Token)))
		f.caller(used.Token)
		time.Sleep(time.Second)
		f.ended(idle.Token)
		for ; time.Now().Before(used.Caller.Expires); time.Sleep(6 * time.Hour) {
			f.caller(used.Token)
		}
		f.ended(used.Token)

		var tokens []string
		for range MaxSessions + 1 {
			time.Sleep(time.Second)
			tokens = append(tokens, f.session(used.User.ID).Token)
		}
		f.ended(tokens[0])
		f.caller(tokens[1])
		f.want(nil, f.Delete(t.Context(), f.root, all, "ann@blue"))
		f.ended(tokens[1])
	})
}

// fullStore accepts only the writes that a nearly full store accepts.
type fullStore struct{ store.Store }

func (s fullStore) Update(ctx context.Context, change func(store.Tx) error) (store.Revision, error) {
	if !store.MakesRoom(ctx) {
		return 0, cluster.ErrUnavailable
	}
	return s.Store.Update(ctx, change)
}

func TestSessionsWorkInAFullStore(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		ann := f.invited("ann", operator)
		f.config.Store = fullStore{f.config.Store}
		login := f.session(ann.ID)
		for range 2 {
			time.Sleep(SessionIdle - time.Hour)
			f.caller(login.Token)
		}
		f.want(nil, f.LogOut(t.Context(), login.Caller))
	})
}

func TestAccessIsWithdrawnInAFullStore(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		ann := f.active("ann@blue", member)
		f.config.Store = fullStore{f.config.Store}
		f.want(nil, f.setRole(f.ofBlue, blue, "ann", viewer))
		f.want(nil, errOf(f.Invite(t.Context(), f.ofBlue, blue, "ann")))
		f.ended(ann.Token)
	})
}

func (f *fixture) runLoop() (stop func()) {
	defer synctest.Wait()
	return looptest.Lead(f.t, loop.Env{Store: f.config.Store}, Run)
}

func TestRestoreEndsSessionsAndKeepsKeys(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		ann := f.active("ann@blue", owner)
		key := f.key(ann.Caller, blue, member)
		saved, err := f.config.Store.(*store.DB).Snapshot(t.Context())
		f.want(nil, err)
		memory := memstore.New()
		f.want(nil, errOf(store.Replace(t.Context(), memory.Backend(), state.MarkRestored(saved.Rows, time.Now(), time.Now()), false)))
		restored, err := memory.Open(t.Context(), state.Schema(), nil)
		f.want(nil, err)
		defer restored.Close()
		f.config.Store = restored
		f.ended(ann.Token)
		f.caller(key.Token)
	})
}
