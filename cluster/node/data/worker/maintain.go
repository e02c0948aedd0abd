package worker

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/data/restic"
)

const (
	// Another cluster.Repository with the same address may still be writing a backup, so its parts
	// without a manifest are kept this long.
	foreignPartsStay = 7 * 24 * time.Hour

	manifestsAtOnce = 3
	maxObjects      = 50_000   // in one manifest
	maxManifests    = 32 << 20 // bytes that one List reads; the next one reads the others
)

func (j job) maintain(ctx context.Context, request task.Maintain) (task.Result, error) {
	repository, err := j.repository(request.Repository)
	if err != nil {
		return task.Result{}, err
	}
	m := maintenance{job: j, Repository: repository, request: request}
	listing := len(request.Forget) > 0 || request.Prune || request.List || len(request.Expect) > 0
	for _, step := range []struct {
		wanted bool
		name   string
		run    func(context.Context) error
	}{
		{request.Init, "creating the repository", m.create},
		{!request.Init && !listing && request.VerifyPercent == 0, "opening the repository", repository.Ping},
		{listing, "listing backups", m.list},
		{len(request.Forget) > 0 || request.Prune, "deleting backups", m.forget},
		{request.Prune, "pruning", func(ctx context.Context) error { return m.noteDamage(repository.Prune(ctx)) }},
		{request.VerifyPercent > 0, "verifying", func(ctx context.Context) error { return m.noteDamage(repository.Check(ctx, request.VerifyPercent)) }},
		{request.List, "reading manifests", m.readManifests},
	} {
		if !step.wanted {
			continue
		}
		j.report(cluster.CopyProgress{Step: step.name})
		if err := step.run(ctx); err != nil {
			return task.Result{}, err
		}
	}
	return m.result, nil
}

// maintenance is a Maintain task in progress.
type maintenance struct {
	job
	*restic.Repository
	request task.Maintain

	manifests, parts []restic.Snapshot // the oldest first
	unreadable       int
	result           task.Result
}

func (m *maintenance) create(ctx context.Context) (err error) {
	m.result.Initialized, err = m.Init(ctx)
	return err
}

// list finds the restic snapshots that belong to ciao's backups, and ignores all others.
func (m *maintenance) list(ctx context.Context) error {
	listing, err := m.Snapshots(ctx)
	for _, s := range listing.Snapshots {
		switch {
		case !cluster.ValidID(s.Tag(backupTag)):
		case s.Tag(partTag) == manifestPart:
			m.manifests = append(m.manifests, s)
		default:
			m.parts = append(m.parts, s)
		}
	}
	m.result.Missing = missing(m.request.Expect, listing.Snapshots)
	if m.unreadable = listing.Unreadable; m.unreadable > 0 {
		m.result.Warnings = append(m.result.Warnings, fmt.Sprintf("%d snapshots in the repository cannot be read; run `restic check` on it", m.unreadable))
	}
	return err
}

// missing returns the ids that match no snapshot. An id from restic 0.14 may be only a prefix.
func missing(ids []string, snapshots []restic.Snapshot) []string {
	var present []string
	for _, s := range snapshots {
		present = append(present, s.ID)
	}
	slices.Sort(present)
	return slices.DeleteFunc(slices.Clone(ids), func(id string) bool {
		at, _ := slices.BinarySearch(present, id)
		return at < len(present) && strings.HasPrefix(present[at], id)
	})
}

// forget removes manifests before their parts, so that no listed backup ever lacks a part.
func (m *maintenance) forget(ctx context.Context) error {
	unwanted, complete := setOf(m.request.Forget), map[string]bool{}
	var manifests, parts []string
	m.manifests = slices.DeleteFunc(m.manifests, func(s restic.Snapshot) bool {
		id := s.Tag(backupTag)
		if complete[id] = true; unwanted[id] {
			manifests = append(manifests, s.ID)
		}
		return unwanted[id]
	})
	for _, s := range m.parts {
		abandoned := s.Tag(ownerTag) == ownerOfBackups(m.request.Repository) || time.Since(s.Time) > foreignPartsStay
		if id := s.Tag(backupTag); unwanted[id] || m.request.Prune && m.unreadable == 0 && !complete[id] && abandoned {
			parts = append(parts, s.ID)
		}
	}
	if err := m.Forget(ctx, manifests); err != nil {
		return err
	}
	return m.Forget(ctx, parts)
}

func setOf(ids []string) map[string]bool {
	set := map[string]bool{}
	for _, id := range ids {
		set[id] = true
	}
	return set
}

// noteDamage records damage in the result instead of failing, because an error would mean that the
// repository was not checked.
func (m *maintenance) noteDamage(err error) error {
	if !errors.Is(err, restic.ErrDamaged) {
		return err
	}
	m.result.Damage = task.Damaged
	return nil
}

// readManifests lists each backup once, the newest first. If a retried task has written two
// manifests, the later one wins.
func (m *maintenance) readManifests(ctx context.Context) error {
	known, seen := setOf(m.request.Known), map[string]bool{}
	var listed []task.Manifest
	for _, s := range slices.Backward(m.manifests) {
		if id := s.Tag(backupTag); !seen[id] {
			seen[id], listed = true, append(listed, task.Manifest{ID: id, Snapshot: s.ID})
		}
	}
	readers, ctx := errgroup.WithContext(ctx)
	readers.SetLimit(manifestsAtOnce)
	var total atomic.Int64
	for i := range listed {
		if known[listed[i].ID] {
			continue
		}
		readers.Go(func() error {
			if total.Load() > maxManifests {
				listed[i].ID = ""
				return nil
			}
			m.report(cluster.CopyProgress{Step: fmt.Sprintf("reading manifest %d of %d", i+1, len(listed))})
			size, err := m.readManifest(ctx, &listed[i])
			total.Add(size)
			return err
		})
	}
	err := readers.Wait()
	m.result.Manifests = slices.DeleteFunc(listed, func(manifest task.Manifest) bool { return manifest.ID == "" })
	for _, id := range m.request.Known {
		if m.unreadable > 0 && !seen[id] && !slices.Contains(m.request.Forget, id) { // it may be among the unreadable ones
			m.result.Manifests = append(m.result.Manifests, task.Manifest{ID: id})
		}
	}
	return err
}

// readManifest completes a manifest that has ID and Snapshot, unless it is damaged.
func (m *maintenance) readManifest(ctx context.Context, manifest *task.Manifest) (size int64, err error) {
	if ctx.Err() != nil {
		return 0, context.Cause(ctx)
	}
	var data bytes.Buffer
	if err := m.Dump(ctx, manifest.Snapshot, manifestName, maxManifest, &data); errors.Is(err, restic.ErrDamaged) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	var read task.Manifest
	// Limit the number of objects, because even an empty one takes kilobytes when decoded.
	if bytes.Count(data.Bytes(), []byte("{")) > maxObjects || json.Unmarshal(data.Bytes(), &read) != nil || read.ID != manifest.ID {
		return 0, nil
	}
	read.Snapshot = manifest.Snapshot
	*manifest = read
	encoded, err := json.Marshal(read)
	return int64(len(encoded)), err
}
