package container

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	cerrdefs "github.com/containerd/errdefs"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/wait"
)

const (
	firstPullPause = time.Second // doubles with each failure
	lastPullPause  = time.Minute
	maxRetryAfter  = time.Hour
	// Attempts, in about half a minute, at a registry without an address or a route. That is more
	// often a typo or a machine without the internet than an outage.
	unreachableAttempts = 6
)

// The engine passes on a registry's answer only as text, which differs between its image stores.
// What matches none of these is retried.
var (
	pullOutage      = lazyregexp.New(`toomanyrequests|(HTTP|status:|status .*:) (408|429|5\d\d)\b`)
	pullUnreachable = lazyregexp.New(`dial \w+:? lookup |network is unreachable`)
	pullMissing     = lazyregexp.New(`(?i)manifest unknown|name unknown|not found`)
	pullDenied      = lazyregexp.New(`(?i)access denied|denied:|: denied\b|unauthorized|forbidden|no basic auth|authentication required`)
	pullForeign     = lazyregexp.New(`no match(ing manifest| for platform)|does not (match|provide) the specified platform`)
	pullUnusable    = lazyregexp.New(`x509: |HTTP response to HTTPS client|unsupported|` +
		`cannot be used on this platform|failed to register layer|failed to extract layer|invalid reference`)
)

// denial is the message of a registry that wants a login, or another one.
type denial string

func (d denial) Error() string { return string(d) }

// retries delays the next pull of images whose last one failed. It is shared by all instances, so
// that many of them do not flood a registry. The zero value is ready to use.
type retries struct {
	mu   sync.Mutex
	next map[string]retry // by the key of the pull
}

type retry struct {
	failures int
	at       time.Time
}

// await waits until an image may be pulled again.
func (r *retries) await(ctx context.Context, key string, progress func(step, message string)) error {
	r.mu.Lock()
	pause := time.Until(r.next[key].at)
	r.mu.Unlock()
	if pause <= 0 {
		return nil
	}
	progress("pull", fmt.Sprintf("waiting %s for the registry", max(pause.Round(time.Second), time.Second)))
	if err := wait.Sleep(ctx, pause); err != nil {
		return fmt.Errorf("wait for the registry: %w", err)
	}
	return nil
}

func (r *retries) forget(key string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.next, key)
}

// failed classifies the error of a pull, and schedules the next attempt if one may help. asked is
// the registry's Retry-After, or 0.
func (r *retries) failed(key string, err error, asked time.Duration) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.next, func(_ string, old retry) bool { return time.Since(old.at) > 2*lastPullPause })
	failures := r.next[key].failures + 1
	delete(r.next, key)
	switch text := err.Error(); {
	case pullOutage.MatchString(text):
	case pullUnreachable.MatchString(text):
		if failures >= unreachableAttempts {
			return fmt.Errorf("pull: the node cannot reach the registry; check its name, or upload the image with `ciao create image`: %w: %v", cluster.ErrInvalid, err)
		}
	case pullForeign.MatchString(text):
		return fmt.Errorf("pull: %w", wrongArchitecture(pullForeign.FindString(text)))
	case pullUnusable.MatchString(text), cerrdefs.IsInvalidArgument(err):
		return fmt.Errorf("pull: %w: %v", cluster.ErrInvalid, err)
	case pullDenied.MatchString(text), cerrdefs.IsUnauthorized(err), cerrdefs.IsPermissionDenied(err):
		return fmt.Errorf("pull: %w: %w", cluster.ErrNotFound, denial(text))
	case pullMissing.MatchString(text), cerrdefs.IsNotFound(err):
		return fmt.Errorf("pull: %w: %v", cluster.ErrNotFound, err)
	}
	pause := max(wait.Backoff(firstPullPause, lastPullPause, failures-1), asked)
	if r.next == nil {
		r.next = map[string]retry{}
	}
	r.next[key] = retry{failures, time.Now().Add(pause)}
	return fmt.Errorf("pull: %w: %v; retrying in %s", cluster.ErrUnavailable, err, pause)
}
