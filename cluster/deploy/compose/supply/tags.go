package supply

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// tagTimeout bounds a question to the user's Docker that a command can do without.
const tagTimeout = 5 * time.Second

func (s *Supply) localTag(ctx context.Context, tag string) (localImage, error) {
	ctx, cancel := context.WithTimeout(ctx, tagTimeout)
	defer cancel()
	return (&docker{machine: s.machine}).inspect(ctx, tag)
}

// HasImage reports whether the user's Docker has the image with an id under a tag.
func (s *Supply) HasImage(ctx context.Context, tag, id string) bool {
	image, err := s.localTag(ctx, tag)
	return err == nil && image.ID == id
}

// tagState is what the user's Docker has under a tag. It is zero for no image, and for a build of
// ciao's.
type tagState struct {
	ID     string
	Tagged string // when the image last got any tag
	Names  string // all its tags
}

// retagged reports whether the user has built, pulled or tagged an image since the last command
// that supplied its upload. A tag that merely differs does not count, because the upload may be
// newer, as after --build or a deployment from another machine.
func (s *Supply) retagged(ctx context.Context, upload, tag string) bool {
	if tag == "" || s.options.Rollback != nil {
		return false
	}
	image, err := s.localTag(ctx, tag)
	if err != nil && !missing(err) {
		return false
	}
	var now, last tagState
	if err == nil && !image.built() {
		now = tagState{image.ID, image.Metadata.LastTagTime, strings.Join(image.RepoTags, " ")}
	}
	old := s.images[upload]
	if s.tags[upload] = now; now.ID == "" || old.State != cluster.ImageActive || old.Project != s.name {
		return false
	}
	if json.Unmarshal(s.machine.Recall(tagKey(old.ID)), &last) == nil {
		return now.ID != last.ID || now.Tagged != last.Tagged && now.Names == last.Names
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
		state, _ := json.Marshal(tagged) // it holds only strings
		if id != "" && !bytes.Equal(s.machine.Recall(tagKey(id)), state) {
			s.machine.Remember(tagKey(id), state)
		}
	}
}
