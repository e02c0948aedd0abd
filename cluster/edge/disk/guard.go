// Package disk bounds the disk space of a member's guests: their writable layers, volumes and logs,
// and the images that were pulled for them. Ordinary file systems have no quotas for directories,
// so it measures them, and stops a guest that has written too much. It never deletes a guest's
// data. It runs in the launcher, around the container driver. Start reading at [Guard.Run].
package disk

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/container"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/usage"
	"github.com/ciaocloud/ciao/internal/statefile"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Config configures a Guard.
type Config struct {
	Driver container.Config
	Limits Limits
	// Tenant returns the id of the guests' tenant; empty until that exists.
	Tenant    func() string
	StateFile string
	// MemberDirectory is where the guard writes edgeapi.DiskUseFile and edgeapi.DiskFullFile.
	MemberDirectory string
}

// Guard is a container driver that bounds the disk use of one tenant. [Guard.Run] must run beside
// it.
type Guard struct {
	*container.Driver
	config Config
	log    *slog.Logger
	wake   chan struct{} // a guest was created or deleted
	first  sync.Once     // the survey that must precede the first start
	locks  wait.Locks    // by instance; a guest must not start while its files are changed

	surveying   sync.Mutex // guards the fields up to mu
	state       state
	policy      policy
	failing     bool
	interrupted []string // the pulls that an earlier launcher left in state.Pulling

	mu     sync.Mutex
	latest verdict
	pulls  pulls
}

// state is the content of Config.StateFile.
type state struct {
	// Inherited holds the guests' sizes at the guard's first run, by instance, and is nil until
	// then. Those bytes never count, so an upgrade stops no guest.
	Inherited map[string]int64       `json:"inherited"`
	Images    map[string]pulledImage `json:"images"` // by id
	// Pulling names the images whose pulls have begun and are not recorded in Images yet.
	Pulling []string `json:"pulling,omitempty"`
	// Baseline persists policy.baseline while the member is full, so that a restart does not grant
	// guests another share.
	Baseline map[string]int64 `json:"baseline,omitempty"`
}

// New returns a guard with its driver. It does not call the engine.
func New(config Config) (*Guard, error) {
	g := &Guard{
		config: config,
		log:    cmp.Or(config.Driver.Log, slog.New(slog.DiscardHandler)),
		wake:   make(chan struct{}, 1),
		policy: policy{limits: config.Limits},
		pulls:  pulls{wanted: map[string]demand{}},
	}
	var err error
	if g.state, err = statefile.ReadJSON[state](config.StateFile); err != nil && !errors.Is(err, fs.ErrNotExist) {
		g.log.Warn("cannot read the disk use of guests; counting from now", "error", err)
		g.state = state{}
	}
	if g.state.Images == nil {
		g.state.Images = map[string]pulledImage{}
	}
	g.policy.baseline, g.interrupted = g.state.Baseline, slices.Clone(g.state.Pulling)
	_ = announce(config.MemberDirectory, edgeapi.DiskUseFile, "") // it may have old limits; a survey reports errors
	config.Driver.WrapPull = g.wrapPull
	g.Driver, err = container.New(config.Driver)
	return g, err
}

// Create refuses a guest that the guard has stopped. The launcher keeps retrying, so the guest
// resumes as soon as the guard allows it.
func (g *Guard) Create(ctx context.Context, instance driver.Instance, progress func(step, message string)) error {
	if instance.Tenant != g.config.Tenant() {
		return g.Driver.Create(ctx, instance, progress)
	}
	g.first.Do(func() { g.survey(ctx) })
	if err := g.refusal(instance.ID); err != nil {
		return err
	}
	defer g.poke()
	defer g.demand(instance.Spec.Image)()
	return g.Driver.Create(ctx, instance, progress)
}

// Start refuses a guest that was stopped after its Create.
func (g *Guard) Start(ctx context.Context, id string) error {
	unlock, err := g.locks.Lock(ctx, id)
	if err != nil {
		return err
	}
	defer unlock()
	if err := g.refusal(id); err != nil {
		return err
	}
	return g.Driver.Start(ctx, id)
}

func (g *Guard) refusal(id string) error {
	if reason := g.verdict().stopped[id]; reason != "" {
		return cluster.WithCause(edgeapi.Errorf(cluster.ErrUnavailable, "%s", reason), edgeapi.CauseDisk)
	}
	return nil
}

// Relinquish keeps none of a guest's data, because deleted data would not count against the offer.
func (g *Guard) Relinquish(ctx context.Context, id, tenant string) ([]storage.Remains, error) {
	if tenant == g.config.Tenant() {
		return nil, nil
	}
	return g.Driver.Relinquish(ctx, id, tenant)
}

// Delete also releases a guest's share of the offer.
func (g *Guard) Delete(ctx context.Context, id string) error {
	defer g.poke()
	return g.Driver.Delete(ctx, id)
}

func (g *Guard) poke() {
	select {
	case g.wake <- struct{}{}:
	default:
	}
}

func (g *Guard) verdict() verdict {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.latest
}

const (
	poll        = 250 * time.Millisecond // interval between checks of the free space
	surveyEvery = 30 * time.Second
)

// Run enforces the limits until ctx ends. A survey reads all of the guests' directories, so it is
// repeated early only when the disk has lost enough space for some guest to have reached a limit.
func (g *Guard) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		began := time.Now()
		g.survey(ctx)
		g.awaitChange(ctx, time.Since(began))
	}
	return nil
}

// awaitChange blocks until the next survey is due. The longer the last took, the longer it waits.
func (g *Guard) awaitChange(ctx context.Context, cost time.Duration) {
	v, began := g.verdict(), time.Now()
	pause, previous, consumed := max(surveyEvery, 50*cost), v.space, int64(0)
	for time.Since(began) < pause {
		next := pause - time.Since(began)
		if v.guests > 0 {
			next = min(next, poll)
		}
		select {
		case <-ctx.Done():
			return
		case <-g.wake:
			pause = min(pause, max(poll, 4*cost))
		case <-time.After(next):
		}
		now := spaceOf(v.directories)
		if consumed += max(0, now.consumedSince(previous)); consumed > v.headroom {
			pause = min(pause, cost)
		}
		previous = now
	}
}

// survey measures the guests, and acts on the result. After a failure, the last verdict stands.
func (g *Guard) survey(ctx context.Context) {
	g.surveying.Lock()
	defer g.surveying.Unlock()
	ctx, cancel := context.WithTimeout(ctx, surveyLimit)
	defer cancel()
	err := g.enforce(ctx)
	if err != nil && !g.failing && ctx.Err() != context.Canceled {
		g.log.Warn("cannot bound the disk use of guests; retrying", "error", err)
	}
	g.failing = err != nil
}

const surveyLimit = 10 * time.Minute

func (g *Guard) enforce(ctx context.Context) error {
	found, err := g.measure(ctx)
	if err != nil {
		return err
	}
	err = errors.Join(g.inherit(found.guests), g.recordInterrupted(ctx, found.engine), g.collectImages(ctx, found))
	use := consumption{space: spaceOf(found.directories)}
	// Writes made during the measurement count towards the next survey.
	use.space.used, use.space.inodes = found.space.used, found.space.inodes
	for _, image := range g.state.Images {
		use.images += image.Bytes
	}
	for _, c := range found.guests {
		files := max(0, c.bytes-g.state.Inherited[c.instance])
		use.guests = append(use.guests, guestUsage{c.instance, files, g.state.Images[c.image].Bytes, c.tooDeep})
	}
	v := g.policy.judge(use)
	v.directories = found.directories
	g.mu.Lock()
	before := g.latest
	g.latest = v
	g.mu.Unlock()
	for _, c := range found.guests {
		if reason := v.stopped[c.instance]; reason != "" && (c.running || before.stopped[c.instance] == "") {
			err = errors.Join(err, g.stop(ctx, c, reason))
		}
	}
	var baseline map[string]int64
	if v.full != "" {
		baseline = g.policy.baseline
	}
	if !maps.Equal(baseline, g.state.Baseline) {
		g.state.Baseline = baseline
		err = errors.Join(err, g.save())
	}
	report, _ := json.Marshal(v.report()) // numbers always encode
	return errors.Join(err, announce(g.config.MemberDirectory, edgeapi.DiskFullFile, v.full), announce(g.config.MemberDirectory, edgeapi.DiskUseFile, string(report)))
}

// inherit records the sizes of the guests that exist at the guard's first run.
func (g *Guard) inherit(guests []guest) error {
	if g.state.Inherited != nil {
		return nil
	}
	g.state.Inherited = map[string]int64{}
	for _, c := range guests {
		g.state.Inherited[c.instance] = c.bytes
	}
	return g.save()
}

func (g *Guard) save() error { return statefile.WriteJSON(g.config.StateFile, g.state, true) }

// stop kills a guest, because it would keep writing during a grace period.
func (g *Guard) stop(ctx context.Context, c guest, reason string) error {
	g.log.Warn("stopping a guest", "instance", c.instance, "reason", reason)
	unlock, err := g.locks.Lock(ctx, c.instance)
	if err != nil {
		return err
	}
	defer unlock()
	if err := g.Stop(ctx, c.instance, 0); err != nil {
		return err
	}
	for _, path := range c.paths {
		usage.Walk(ctx, path, releasePreallocated)
	}
	g.poke()
	return nil
}

// announce writes a file for the member daemon, or removes it if text is empty. The directory
// belongs to that unprivileged daemon, so no existing file is opened.
func announce(directory, name, text string) error {
	root, err := os.OpenRoot(directory)
	if err != nil {
		return err
	}
	defer root.Close()
	if text == "" {
		return root.RemoveAll(name)
	}
	next := name + ".new"
	_ = root.Remove(next) // OpenFile fails if the file remains
	file, err := root.OpenFile(next, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return err
	}
	_, err = file.WriteString(text) // on a full disk, the empty file still counts
	return errors.Join(err, file.Chmod(0o644), file.Close(), root.Rename(next, name))
}
