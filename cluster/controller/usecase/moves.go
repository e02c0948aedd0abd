package usecase

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/move"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// BeginMove is [move.Begin] for a request that may have names in place of ids.
func (c *Controller) BeginMove(ctx context.Context, scope string, request move.Request) (begun cluster.Move, err error) {
	if len(slices.DeleteFunc([]string{request.Instance, request.Volume, request.Snapshot}, func(ref string) bool { return ref == "" })) != 1 {
		return begun, fmt.Errorf("%w: name exactly one instance, volume or snapshot to move", cluster.ErrInvalid)
	}
	if request.Instance != "" {
		// The transaction reports an ambiguous name, with its candidates.
		if err := c.UnfoldInstance(ctx, scope, request.Instance); err != nil && !errors.Is(err, cluster.ErrConflict) {
			return begun, err
		}
	}
	err = c.update(ctx, func(tx store.Tx) error {
		resolved, err := resolveMove(tx, scope, request)
		if err == nil {
			begun, err = move.Begin(tx, c.overcommit, resolved)
		}
		return err
	})
	return begun, err
}

// CancelMove is [move.Cancel] for a move that the scope can see.
func (c *Controller) CancelMove(ctx context.Context, scope, id string) (cancelled cluster.Move, err error) {
	err = c.update(ctx, func(tx store.Tx) error {
		m, err := state.Moves.Find(tx, scope, id)
		if err == nil {
			cancelled, err = move.Cancel(tx, m.ID)
		}
		return err
	})
	return cancelled, err
}

// ConvertVolume is [move.Convert] for a volume that the scope can see.
func (c *Controller) ConvertVolume(ctx context.Context, scope, ref string, to cluster.Storage, maxPause cluster.Duration) (begun cluster.Move, err error) {
	var problems cluster.Problems
	problems.AddIf(to != cluster.StorageCeph && to != cluster.StorageLocal, "storage", "%q is not a storage backend; use local or ceph", to)
	problems.AddIf(maxPause < 0, "max_pause", "must not be negative")
	c.checkStorage("storage", to, &problems)
	if err := problems.Err(); err != nil {
		return begun, err
	}
	err = c.update(ctx, func(tx store.Tx) error {
		v, err := state.Volumes.Find(tx, scope, ref)
		if err == nil {
			begun, err = move.Convert(tx, v, to, maxPause)
		}
		return err
	})
	return begun, err
}

// CancelConversion is [move.Cancel] for the conversion of a volume that the scope can see.
func (c *Controller) CancelConversion(ctx context.Context, scope, ref string) (cancelled cluster.Move, err error) {
	err = c.update(ctx, func(tx store.Tx) error {
		v, err := state.Volumes.Find(tx, scope, ref)
		if err != nil {
			return err
		}
		m, _ := state.MoveOf(tx, v.ID)
		if !m.Converts() {
			return state.Conflictf("volume %s is not moving to another storage; see `ciao list moves`", state.VolumeName(v))
		}
		cancelled, err = move.Cancel(tx, m.ID)
		return err
	})
	return cancelled, err
}

// MoveOf returns the id of the unfinished move of an instance, a volume or a snapshot, or "".
func (c *Controller) MoveOf(id string) string {
	m, _ := state.MoveOf(c.store.Latest(), id)
	return m.ID
}

// resolveMove replaces the names in a request with ids.
func resolveMove(r store.Reader, scope string, request move.Request) (_ move.Request, err error) {
	switch {
	case request.Instance != "":
		request.Instance, err = uniqueID(r, state.Instances, scope, request.Instance)
	case request.Volume != "":
		request.Volume, err = uniqueID(r, state.Volumes, scope, request.Volume)
	default:
		request.Snapshot, err = uniqueID(r, state.Snapshots, scope, request.Snapshot)
	}
	if err != nil || request.To == "" {
		return request, err
	}
	target, err := findNode(r, request.To)
	request.To = target.ID
	return request, err
}

// maxCandidates is how many tenants the error for an ambiguous name lists.
const maxCandidates = 10

// uniqueID returns the id for a name or id. If several tenants use the name, the error lists them.
func uniqueID[T any](r store.Reader, noun *state.Owned[T], scope, ref string) (string, error) {
	row, err := noun.Find(r, scope, ref)
	if !errors.Is(err, cluster.ErrConflict) {
		return noun.Meta(row).ID, err
	}
	var candidates []string
	for row := range noun.InScope(r, scope, state.ByName, ref) {
		m := noun.Meta(row)
		candidates = append(candidates, fmt.Sprintf("%s (%s)", nameOf(r, scope, m.Tenant), m.ID))
	}
	slices.Sort(candidates)
	if more := len(candidates) - maxCandidates; more > 0 {
		candidates = append(candidates[:maxCandidates], fmt.Sprintf("and %d more", more))
	}
	return "", fmt.Errorf("%w: %s", err, strings.Join(candidates, ", "))
}
