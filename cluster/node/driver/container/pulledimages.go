package container

import (
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/internal/statefile"
)

// pulledImages lists the images that the engine has only because this node has pulled them. An
// image is never collected if a crash or a full disk prevented it from being recorded.
type pulledImages struct {
	file string // empty keeps the list in memory
	log  *slog.Logger

	mu     sync.Mutex
	images map[string]pulledImage // by id
}

type pulledImage struct {
	Names []string  `json:"names"` // that were pulled, in the engine's short form
	Used  time.Time `json:"used"`
}

func openPulledImages(file string, log *slog.Logger) *pulledImages {
	images, err := statefile.ReadJSON[map[string]pulledImage](file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("cannot read the list of pulled images, so they will not be collected", "error", err)
	}
	if err != nil || images == nil {
		images = map[string]pulledImage{}
	}
	return &pulledImages{file: file, log: log, images: images}
}

func (p *pulledImages) all() map[string]pulledImage {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.images)
}

func (p *pulledImages) get(id string) (pulledImage, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	one, listed := p.images[id]
	return one, listed
}

// add records the pull of a name, if it has brought a new image or the image is listed already.
func (p *pulledImages) add(id, name string, isNew bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if one, listed := p.images[id]; (listed || isNew) && !slices.Contains(one.Names, name) {
		p.images[id] = pulledImage{Names: append(one.Names, name), Used: time.Now()}
		p.save()
	}
}

// touch records a use. It is saved with the next change, so that a start waits for no write.
func (p *pulledImages) touch(id string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if one, listed := p.images[id]; listed {
		p.images[id] = pulledImage{Names: one.Names, Used: time.Now()}
	}
}

func (p *pulledImages) forget(ids ...string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	before := len(p.images)
	for _, id := range ids {
		delete(p.images, id)
	}
	if len(p.images) < before {
		p.save()
	}
}

func (p *pulledImages) save() {
	if p.file == "" {
		return
	}
	if err := statefile.WriteJSON(p.file, p.images, false); err != nil {
		p.log.Warn("cannot save the list of pulled images", "error", err)
	}
}
