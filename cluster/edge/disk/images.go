package disk

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/client"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/node/driver/container"
	"github.com/ciaocloud/ciao/cluster/node/storage/usage"
	"github.com/ciaocloud/ciao/internal/wait"
)

// pulledImage is an image that the engine has only because of guests.
type pulledImage struct {
	Repository string   `json:"repository"`
	Tags       []string `json:"tags,omitempty"` // under which guests have pulled it
	Bytes      int64    `json:"bytes"`
}

// pulls distinguishes guests' pulls from others. The driver shares a pull among tenants and
// continues it after its caller has returned, so only the repository identifies a pull.
type pulls struct {
	wanted       map[string]demand // by repository
	begun, ended int64
}

type demand struct {
	creates int // in progress
	last    time.Time
}

// demandLasts is how long a demand outlives its Create. It far exceeds any delay before the pull.
const demandLasts = 10 * time.Minute

func repositoryOf(name string) string {
	named, err := reference.ParseNormalizedNamed(name)
	if err != nil {
		return name
	}
	return named.Name()
}

// demand records that a guest needs an image, until done is called.
func (g *Guard) demand(name string) (done func()) {
	repository := repositoryOf(name)
	count := func(change int) {
		g.mu.Lock()
		defer g.mu.Unlock()
		maps.DeleteFunc(g.pulls.wanted, func(_ string, d demand) bool { return d.expired() })
		g.pulls.wanted[repository] = demand{g.pulls.wanted[repository].creates + change, time.Now()}
	}
	count(1)
	return func() { count(-1) }
}

func (d demand) expired() bool { return d.creates == 0 && time.Since(d.last) > demandLasts }

func (g *Guard) demandFor(repository string) demand {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.pulls.wanted[repository]
}

// wrapPull bounds a guest's pull, and records its image.
func (g *Guard) wrapPull(ctx context.Context, name string, pull func(context.Context) error) error {
	if g.demandFor(repositoryOf(name)).expired() {
		return pull(ctx)
	}
	defer g.demand(name)()
	g.survey(ctx) // it collects unused images
	v := g.verdict()
	switch {
	case v.directories == nil: // the survey has logged why
		return pull(ctx)
	case v.full != "":
		return edgeapi.Errorf(cluster.ErrOverQuota, "%s", v.full)
	}
	engine, _ := g.LocalEngine(ctx)
	before, err := listImages(ctx, engine)
	if err != nil {
		return err
	}
	// Record only missing images, so that crash recovery cannot claim one of the operator's.
	if _, err := engine.ImageInspect(ctx, name); cerrdefs.IsNotFound(err) {
		defer g.notePull(name)()
	}
	if err := g.watchPull(ctx, v, pull); err != nil {
		if spaceOf(v.directories).consumedSince(v.space) > min(v.each, pullSlack) {
			g.dropPartialPulls(context.WithoutCancel(ctx), engine)
		}
		return err
	}
	return g.recordImage(ctx, engine, name, before, v)
}

// pullSlack allows for a pull's temporary files, and for writes by other programs.
const pullSlack = 256 * mib

// watchPull cancels a pull when the disk has lost more space than an image may take. The sizes
// that a registry announces are compressed, and may be false.
func (g *Guard) watchPull(ctx context.Context, v verdict, pull func(context.Context) error) error {
	g.mu.Lock()
	g.pulls.begun++
	earlier := g.pulls.ended
	g.mu.Unlock()
	ctx, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		for wait.Sleep(ctx, poll) == nil {
			g.mu.Lock()
			overlapping, written := g.pulls.begun-earlier, g.latest.files-v.files
			g.mu.Unlock()
			allowed := min(overlapping*v.each, v.room)
			if spaceOf(v.directories).consumedSince(v.space)-written > min(2*allowed, v.room)+pullSlack {
				cancel(v.tooLarge())
			}
		}
	})
	err := pull(ctx)
	if err != nil {
		err = cmp.Or(context.Cause(ctx), err)
	}
	cancel(nil)
	watching.Wait()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.pulls.ended++
	return err
}

func (v verdict) tooLarge() error {
	return edgeapi.Errorf(cluster.ErrOverQuota, "the image needs more than the %d MiB of disk that the host has for it; use a smaller one", min(v.each, v.room)/mib)
}

// callLimit bounds the calls to the engine around a pull.
const callLimit = 5 * time.Minute

// dropPartialPulls frees the layers of cancelled pulls, which containerd's image store would keep
// for eight hours. Every prune does that, and this one matches no image.
func (g *Guard) dropPartialPulls(ctx context.Context, engine *client.Client) {
	ctx, cancel := context.WithTimeout(ctx, callLimit)
	defer cancel()
	if _, err := engine.ImagesPrune(ctx, filters.NewArgs(filters.Arg("label", "ciao.matches-no-image"))); err != nil {
		g.log.Warn("cannot remove the layers of a cancelled pull", "error", err)
	}
}

// listImages returns the engine's images by id. Unlike an inspection, the list counts the unpacked
// layers in containerd's image store.
func listImages(ctx context.Context, engine *client.Client) (map[string]image.Summary, error) {
	ctx, cancel := context.WithTimeout(ctx, callLimit)
	defer cancel()
	all, err := engine.ImageList(ctx, image.ListOptions{})
	byID := map[string]image.Summary{}
	for _, one := range all {
		byID[one.ID] = one
	}
	return byID, err
}

// notePull records a pull before it begins, so that its image is counted after a crash.
func (g *Guard) notePull(name string) (done func()) {
	change := func(pulling func([]string) []string) {
		g.surveying.Lock()
		defer g.surveying.Unlock()
		g.state.Pulling = pulling(g.state.Pulling)
		if err := g.save(); err != nil {
			g.log.Warn("cannot record a guest's pull", "image", name, "error", err)
		}
	}
	change(func(names []string) []string { return append(names, name) })
	return func() { change(func(names []string) []string { return without(names, name) }) }
}

func without(names []string, name string) []string {
	return slices.DeleteFunc(names, func(other string) bool { return other == name })
}

// recordInterrupted counts the images that were pulled just before a launcher was killed.
func (g *Guard) recordInterrupted(ctx context.Context, engine *client.Client) error {
	if len(g.interrupted) == 0 {
		return nil
	}
	for _, name := range g.interrupted {
		found, err := engine.ImageInspect(ctx, name)
		if err != nil && !cerrdefs.IsNotFound(err) {
			return err
		}
		if len(found.RepoDigests) > 0 { // else it is missing, or the operator has built it since
			g.countImage(ctx, engine, name, found)
		}
		g.state.Pulling = without(g.state.Pulling, name)
	}
	g.interrupted = nil
	return g.save()
}

// recordImage counts a pulled image, unless the engine had it before. It removes one that does not
// fit.
func (g *Guard) recordImage(ctx context.Context, engine *client.Client, name string, before map[string]image.Summary, v verdict) error {
	g.surveying.Lock()
	defer g.surveying.Unlock()
	ctx, cancel := context.WithTimeout(ctx, callLimit)
	defer cancel()
	found, err := engine.ImageInspect(ctx, name)
	if err != nil {
		return nil // the driver notices that it is missing
	}
	_, recorded := g.state.Images[found.ID]
	if _, existed := before[found.ID]; existed && !recorded {
		return nil
	}
	var refusal error
	if bytes := g.countImage(ctx, engine, name, found); !recorded && bytes > min(v.each, v.room) {
		refusal, err = v.tooLarge(), g.removeImage(ctx, engine, found.ID)
	}
	if err = errors.Join(err, g.save()); err != nil {
		g.log.Warn("cannot record or remove a guest's image", "image", name, "error", err)
	}
	return refusal
}

// countImage adds an image, or one more name of it, to the state, and returns its size.
func (g *Guard) countImage(ctx context.Context, engine *client.Client, name string, found image.InspectResponse) int64 {
	pulled := g.state.Images[found.ID]
	if named, err := reference.ParseDockerRef(name); err == nil {
		pulled.Tags = append(without(pulled.Tags, reference.FamiliarString(named)), reference.FamiliarString(named))
	}
	// overlay2 reports the lengths of files, which can be far less than they occupy.
	layers, tooDeep := usage.Occupied(ctx, append(filepath.SplitList(found.GraphDriver.Data["LowerDir"]), found.GraphDriver.Data["UpperDir"])...)
	listed, _ := listImages(ctx, engine) // on failure, the other two sizes are used
	if tooDeep {
		g.log.Warn("cannot measure all of a guest's image", "image", name)
	}
	pulled.Repository, pulled.Bytes = repositoryOf(name), max(found.Size, layers, listed[found.ID].Size)
	g.state.Images[found.ID] = pulled
	return pulled.Bytes
}

// collectImages removes the images that no guest uses, once half of the offer is taken or the
// member is full. Until then they are a cache.
func (g *Guard) collectImages(ctx context.Context, found findings) (err error) {
	count, used := len(g.state.Images), int64(0)
	maps.DeleteFunc(g.state.Images, func(id string, _ pulledImage) bool { return found.othersUse[id] })
	for _, pulled := range g.state.Images {
		used += pulled.Bytes
	}
	for _, c := range found.guests {
		used += max(0, c.bytes-g.state.Inherited[c.instance])
	}
	total, _ := g.config.Limits.on(found.space.size)
	for id, pulled := range g.state.Images {
		inUse := slices.ContainsFunc(found.guests, func(c guest) bool { return c.image == id }) || g.demandFor(pulled.Repository).creates > 0
		if !inUse && (used > total/2 || g.verdict().full != "") {
			err = errors.Join(err, g.removeImage(ctx, found.engine, id))
		}
	}
	if len(g.state.Images) < count {
		err = errors.Join(err, g.save())
	}
	return err
}

// removeImage forgets an image, and removes it unless the operator has tagged it since its pull.
func (g *Guard) removeImage(ctx context.Context, engine *client.Client, id string) error {
	found, err := engine.ImageInspect(ctx, id)
	operators := func(tag string) bool {
		return !slices.Contains(g.state.Images[id].Tags, tag) && !strings.HasPrefix(tag, container.PrivateRepositories+"/")
	}
	if err == nil && !slices.ContainsFunc(found.RepoTags, operators) {
		_, err = engine.ImageRemove(ctx, id, image.RemoveOptions{Force: true, PruneChildren: true}) // it may have several tags
	}
	if err != nil && !cerrdefs.IsNotFound(err) {
		return err
	}
	delete(g.state.Images, id)
	return nil
}
