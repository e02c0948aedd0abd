package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/internal/require"
)

// A record describes the last pass of a unit.
type record struct {
	Passed  time.Time
	Seconds float64
	Source  string
}

func (r record) String() string {
	if r.Passed.IsZero() {
		return "not passed"
	}
	return fmt.Sprintf("%s %6.0f s", r.Passed.Format(time.DateTime), r.Seconds)
}

// A history keeps one record file for each unit. It is in the user's cache, so clones share it.
type history struct {
	dir    string
	source string // a digest of the checkout, including uncommitted changes
}

func openHistory(ctx context.Context, tier require.Tier) (*history, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return nil, err
	}
	state, err := exec.CommandContext(ctx, "sh", "-ec", `git rev-parse 'HEAD^{tree}'; git diff --no-ext-diff --binary HEAD
		git ls-files -z --others --exclude-standard | xargs -0r sha256sum 2>&1 || true; go version; echo "$CIAO_TEST_ENGINE$CIAO_TEST_RESTIC"`).Output()
	if err != nil {
		return nil, fmt.Errorf("identify the source, which must be a git checkout: %w", err)
	}
	h := &history{dir: filepath.Join(cache, "ciao-tests", "passed", tier.String()), source: fmt.Sprintf("%x", sha256.Sum256(state))}
	return h, os.MkdirAll(h.dir, 0o755)
}

func (u *unit) fileName() string { return strings.NewReplacer("/", "-", ":", ".").Replace(u.name) }

// sort loads the records of units, and puts the stalest first.
func (h *history) sort(units []*unit) {
	for _, u := range units {
		if text, err := os.ReadFile(filepath.Join(h.dir, u.fileName())); err != nil || json.Unmarshal(text, &u.last) != nil {
			u.last = record{}
		}
	}
	slices.SortStableFunc(units, func(a, b *unit) int { return a.last.Passed.Compare(b.last.Passed) })
}

// save records a result. A failure erases the earlier pass, so that the unit runs first next time.
func (h *history) save(u *unit, passed bool, seconds float64) error {
	if h == nil || passed && u.partial {
		return nil
	}
	var r record
	if passed {
		r = record{Passed: time.Now(), Seconds: seconds, Source: h.source}
	}
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(h.dir, u.fileName()), text, 0o644)
}
