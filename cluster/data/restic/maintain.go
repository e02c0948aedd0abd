package restic

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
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
	// Unreadable counts the snapshots that restic could not load. Unless it is zero, a snapshot
	// that is not listed may still exist.
	Unreadable int
}

// Snapshots lists the repository.
func (r *Repository) Snapshots(ctx context.Context) (Listing, error) {
	complained := false
	c := command{args: []string{"snapshots", "--json"}, problem: func([]byte) bool { complained = true; return false }}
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
	l.Snapshots = slices.DeleteFunc(l.Snapshots, func(s Snapshot) bool { return s.Hostname != Host })
	sorting.SortStable(l.Snapshots, func(a, b Snapshot) int { return a.Time.Compare(b.Time) })
	return l, nil
}

// Forget removes snapshots, and ignores those that do not exist. Their data stays until Prune.
func (r *Repository) Forget(ctx context.Context, ids []string) error {
	for _, id := range ids {
		if err := checkID(id); err != nil {
			return err
		}
	}
	for some := range slices.Chunk(ids, forgetAtOnce) {
		if err := r.exclusively(ctx, append([]string{"forget"}, some...)...); err != nil {
			return err
		}
	}
	return nil
}

// Prune frees the space that no snapshot uses.
func (r *Repository) Prune(ctx context.Context) error { return r.exclusively(ctx, "prune") }

// Check verifies the repository's structure, and a random share of its data. If it finds damage,
// the error is ErrDamaged.
func (r *Repository) Check(ctx context.Context, percent int) error {
	if percent <= 0 {
		return r.exclusively(ctx, "check")
	}
	return r.exclusively(ctx, "check", fmt.Sprintf("--read-data-subset=%d%%", min(percent, 100)))
}

// exclusively runs a command whose progress lines begin with the elapsed time: [0:05] 3 / 9 packs.
func (r *Repository) exclusively(ctx context.Context, args ...string) error {
	var last string
	return r.run(ctx, command{args: args, access: removes, lines: func(line []byte) bool {
		before := last
		last = string(line[bytes.IndexByte(line, ']')+1:])
		return last != before
	}})
}
