package restic

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/internal/sorting"
)

const (
	maxListingMiB = 64   // over 100,000 snapshots
	forgetAtOnce  = 2000 // fits a command line
)

// Snapshot is a snapshot in a repository.
type Snapshot struct {
	ID       string
	Time     time.Time
	Hostname string
	Tags     []string
}

// Tag returns the value of the snapshot's tag KEY=VALUE, or "".
func (s Snapshot) Tag(key string) string {
	for _, tag := range s.Tags {
		if value, ok := strings.CutPrefix(tag, key+"="); ok {
			return value
		}
	}
	return ""
}

// Listing is the content of a repository.
type Listing struct {
	Snapshots []Snapshot // those of Host, the oldest first
	// Unreadable counts the snapshots that are corrupt. Unless it is zero, a snapshot that is not
	// listed may still exist.
	Unreadable int
}

// Snapshots lists the repository.
func (r *Repository) Snapshots(ctx context.Context) (Listing, error) {
	var trouble error
	complained := false
	c := command{args: []string{"snapshots", "--json"}, trouble: &trouble, problem: func([]byte) bool { complained = true; return false }}
	output, err := r.read(ctx, c, maxListingMiB)
	if err != nil {
		return Listing{}, err
	}
	var l Listing
	if err := json.Unmarshal(output, &l.Snapshots); err != nil {
		return Listing{}, fmt.Errorf("%w: its list of snapshots is not JSON", ErrFailed)
	}
	if complained { // it exits with 0 although it has skipped snapshots, or could not list any
		ids, err := r.read(ctx, command{args: []string{"list", "snapshots"}}, maxListingMiB)
		if err != nil {
			return Listing{}, err
		}
		loaded := map[string]bool{}
		for _, s := range l.Snapshots {
			loaded[s.ID] = true
		}
		for id := range bytes.FieldsSeq(ids) {
			if !loaded[string(id)] {
				l.Unreadable++
			}
		}
	}
	if l.Unreadable > 0 && trouble != nil {
		return Listing{}, trouble
	}
	l.Snapshots = slices.DeleteFunc(l.Snapshots, func(s Snapshot) bool { return s.Hostname != Host })
	sorting.SortStable(l.Snapshots, func(a, b Snapshot) int { return a.Time.Compare(b.Time) })
	return l, nil
}

// count returns how many of the given ids, or id prefixes, exist in the repository. kind is
// "snapshots" or "packs".
func (r *Repository) count(ctx context.Context, kind string, ids []string) (int, error) {
	if len(ids) == 0 {
		return 0, nil
	}
	missing := slices.Clone(ids)
	take := func(name []byte) bool {
		missing = slices.DeleteFunc(missing, func(id string) bool { return len(name) == 64 && string(name[:len(id)]) == id })
		return true
	}
	var err error
	if r.address.Directory != "" && kind == "snapshots" { // restic would need half a second to derive its key
		err = r.onMount(ctx, func() error {
			entries, err := os.ReadDir(filepath.Join(r.address.Directory, kind))
			for _, entry := range entries {
				take([]byte(entry.Name()))
			}
			return err
		})
	} else {
		err = r.run(ctx, command{args: []string{"list", kind}, lines: take})
	}
	if err != nil {
		return 0, err
	}
	return len(ids) - len(missing), nil
}

// Forget removes snapshots, and ignores those that do not exist. Their data stays until Prune.
func (r *Repository) Forget(ctx context.Context, ids []string) error {
	for _, id := range ids {
		if err := checkID(id); err != nil {
			return err
		}
	}
	for some := range slices.Chunk(ids, forgetAtOnce) {
		var trouble error
		if err := r.exclusively(ctx, command{args: append([]string{"forget"}, some...), trouble: &trouble}); err != nil {
			return err
		}
		// restic may exit with 0 although it could not list, load or remove them.
		if left, err := r.count(ctx, "snapshots", some); err != nil || left > 0 {
			return cmp.Or(err, trouble, errNotDeleted)
		}
	}
	return nil
}

var errNotDeleted = fmt.Errorf("%w: the repository still has files that restic should have deleted; check its permissions and retention rules", ErrFailed)

// Prune frees the space that no snapshot uses, and then verifies the repository's structure.
func (r *Repository) Prune(ctx context.Context) error {
	var trouble error
	err := r.exclusively(ctx, command{args: []string{"prune"}, trouble: &trouble})
	if errors.Is(err, ErrFull) { // repacking needs space, so delete only the packs that are entirely unused
		err = r.exclusively(ctx, command{args: []string{"prune", "--max-repack-size", "0"}, trouble: &trouble})
	}
	if err != nil {
		return err
	}
	left := false // restic exits with 0 although it could not remove packs
	err = r.exclusively(ctx, command{args: []string{"check"}, lines: func(line []byte) bool {
		left = left || bytes.Contains(line, []byte("additional files were found"))
		return false
	}})
	if err == nil && left {
		return cmp.Or(trouble, errNotDeleted)
	}
	return err
}

// Check verifies the repository's structure, and a random share of its data. If it finds damage,
// the error is ErrDamaged.
func (r *Repository) Check(ctx context.Context, percent int) error {
	c := command{args: []string{"check"}}
	if percent > 0 {
		c.args = append(c.args, fmt.Sprintf("--read-data-subset=%d%%", min(percent, 100)))
	}
	return r.exclusively(ctx, c)
}

// exclusively runs a command whose progress lines begin with the elapsed time: [0:05] 3 / 9 packs.
// On a full disk, it retries with the reserved space.
func (r *Repository) exclusively(ctx context.Context, c command) error {
	last, lines := "", c.lines
	c.access, c.lines = removes, func(line []byte) bool {
		before := last
		last = string(line[bytes.IndexByte(line, ']')+1:])
		return lines != nil && lines(line) || last != before
	}
	err := r.run(ctx, c)
	if errors.Is(err, ErrFull) && r.releaseReserve(ctx) {
		defer r.reserve(ctx)
		return r.run(ctx, c)
	}
	return err
}
