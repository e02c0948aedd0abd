package supply

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// tagTimeout bounds a question to the user's Docker that a command can do without.
const tagTimeout = 5 * time.Second

// localTag returns the image that has a tag in the user's Docker, if that answers.
func (s *Supply) localTag(ctx context.Context, tag string) (_ localImage, found bool) {
	ctx, cancel := context.WithTimeout(ctx, tagTimeout)
	defer cancel()
	image, err := (&docker{machine: s.machine}).inspect(ctx, tag)
	return image, err == nil
}

// HasImage reports whether the user's Docker has the image with an id under a tag.
func (s *Supply) HasImage(ctx context.Context, tag, id string) bool {
	image, found := s.localTag(ctx, tag)
	return found && image.ID == id
}

// retagged reports whether the user has moved a tag since the last command that supplied its
// upload. A tag that merely differs does not count, because the upload may be newer, as after
// --build or a deployment from another machine.
func (s *Supply) retagged(ctx context.Context, upload, tag string) bool {
	if tag == "" || s.options.Rollback != nil {
		return false
	}
	image, found := s.localTag(ctx, tag)
	if !found || image.built() {
		return false
	}
	old := s.images[upload]
	if s.tags[upload] = image.ID; old.State != cluster.ImageActive || old.Project != s.name {
		return false
	}
	if last := s.machine.Recall(tagKey(old.ID)); last != nil {
		return string(last) != image.ID
	}
	built, _ := time.Parse(time.RFC3339Nano, image.Created)
	return built.After(old.Created)
}

func tagKey(upload string) string { return fmt.Sprintf("tags/%.16x", sha256.Sum256([]byte(upload))) }

// rememberTags records for each current upload which image had its tag.
func (s *Supply) rememberTags() {
	for name, tagged := range s.tags {
		id := s.images[name].ID
		if at := slices.IndexFunc(s.uploads, func(c *content) bool { return c.request.Name == name }); at >= 0 {
			id = s.uploads[at].id
		}
		if id != "" && string(s.machine.Recall(tagKey(id))) != tagged {
			s.machine.Remember(tagKey(id), []byte(tagged))
		}
	}
}
