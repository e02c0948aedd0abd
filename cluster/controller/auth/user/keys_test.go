package user

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/internal/access"
)

func TestKeyNeverExceedsItsCreator(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		ann := f.active("ann@blue", owner)
		key := f.key(ann.Caller, blue, member)
		for _, step := range [][2]cluster.Role{{owner, member}, {viewer, viewer}, {member, member}} {
			f.want(nil, f.setRole(f.root, all, "ann@blue", step[0]))
			if got := f.caller(key.Token); got.Operator || len(got.Roles) != 1 || got.Roles[blue] != step[1] {
				t.Errorf("the key of a %s is %+v", step[0], got)
			}
		}
		f.want(nil, f.setRole(f.root, all, "ann@blue", ""))
		f.ended(key.Token)
		f.want(nil, f.Delete(t.Context(), f.root, all, "ann@blue"))
		f.invited("ann@blue", owner)
		f.ended(key.Token)

		bob := f.active("bob", operator).Caller
		whole, part := f.key(bob, all, operator), f.key(bob, green, viewer)
		if !f.caller(whole.Token).Operator || f.caller(part.Token).RoleIn(green) != viewer {
			t.Errorf("an operator's keys are %+v and %+v", f.caller(whole.Token), f.caller(part.Token))
		}
		f.want(nil, f.setRole(f.root, all, "bob", ""))
		f.ended(whole.Token)
		f.ended(part.Token)

		key = f.key(f.ofBlue, blue, owner)
		f.want(cluster.ErrPermission, errOf(f.CreateKey(t.Context(), f.caller(key.Token), blue, KeyRequest{Name: "child"})))
		f.revokedSerial = 2
		f.ended(key.Token)
	})
}

func TestOnlyTheLatestDeletedKeysAreRemembered(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		var keys []Key
		for i := range MaxDeletedKeys + 1 {
			keys = append(keys, f.key(f.root, blue, member))
			f.want(nil, f.DeleteKey(t.Context(), f.root, blue, keys[i].ID))
			time.Sleep(time.Second)
		}
		for i, want := range []bool{false, true} {
			_, err := f.CheckToken(t.Context(), keys[i].Token)
			if _, known := errors.AsType[*access.Lapsed](err); known != want || !errors.Is(err, ErrDenied) {
				t.Errorf("key %d: %v", i, err)
			}
		}
	})
}

func TestKeysExpire(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		key := f.key(f.root, blue, member)
		f.ofBlue.Expires = time.Now().Add(time.Hour)
		brief := f.key(f.ofBlue, blue, member)
		f.want(cluster.ErrInvalid, errOf(f.CreateKey(t.Context(), f.ofBlue, blue, KeyRequest{Name: "a", ValidFor: 2 * time.Hour})))
		f.want(cluster.ErrInvalid, errOf(f.CreateKey(t.Context(), f.root, blue, KeyRequest{Name: "a", ValidFor: -time.Hour})))
		time.Sleep(time.Hour)
		f.ended(brief.Token)
		time.Sleep(DefaultKeyLife - time.Hour - time.Second)
		f.caller(key.Token)
		time.Sleep(time.Second)
		f.ended(key.Token)

		f.runLoop()()
		if left, _ := f.Keys(t.Context(), f.root, all); len(left) != 1 || left[0].ID != key.ID || left[0].Seen.IsZero() {
			t.Errorf("left: %+v", left)
		}
	})
}

func TestKeysStayInTheirScope(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		ctx := t.Context()
		f.want(cluster.ErrPermission, errOf(f.CreateKey(ctx, f.ofBlue, blue, KeyRequest{Name: "a", Role: operator})))
		f.want(cluster.ErrInvalid, errOf(f.CreateKey(ctx, f.root, blue, KeyRequest{Name: "a", Role: operator})))
		f.want(cluster.ErrInvalid, errOf(f.CreateKey(ctx, f.root, all, KeyRequest{Name: "a", Role: viewer})))
		for _, foreign := range []Key{f.key(f.root, all, operator), f.key(f.root, green, owner)} {
			f.want(cluster.ErrNotFound, f.DeleteKey(ctx, f.ofBlue, blue, foreign.ID))
			f.want(cluster.ErrNotFound, f.DeleteKey(ctx, f.ofBlue, blue, foreign.Name))
			if listed, err := f.Keys(ctx, f.ofBlue, blue); len(listed) != 0 {
				t.Errorf("blue lists %+v, %v", listed, err)
			}
			f.want(nil, f.DeleteKey(ctx, f.root, all, foreign.Name))
			f.ended(foreign.Token)
		}
		for _, tenant := range []string{blue, green} {
			f.want(nil, errOf(f.CreateKey(ctx, f.root, tenant, KeyRequest{Name: "ci"})))
		}
		f.want(cluster.ErrConflict, f.DeleteKey(ctx, f.root, state.Operator, "ci"))
	})
}

func TestMetricsKey(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		request := KeyRequest{Name: "scraper", Role: cluster.RoleMetrics}
		f.want(cluster.ErrPermission, errOf(f.CreateKey(t.Context(), f.active("ann@blue", owner).Caller, blue, request)))
		f.want(cluster.ErrInvalid, errOf(f.CreateKey(t.Context(), f.root, blue, request)))

		key := f.key(f.active("bob", operator).Caller, all, cluster.RoleMetrics)
		caller := f.caller(key.Token)
		for _, operation := range access.Operations() {
			if may := caller.May(operation, all) || caller.May(operation, blue); may != (operation == "get-metrics") {
				t.Errorf("the key may %s: %t", operation, may)
			}
		}
		// An older controller looks up only tokens with KeyPrefix, and must not find this key.
		f.ended(strings.Replace(key.Token, MetricsKeyPrefix, KeyPrefix, 1))
		f.want(nil, f.setRole(f.root, all, "bob", ""))
		f.ended(key.Token)
	})
}
