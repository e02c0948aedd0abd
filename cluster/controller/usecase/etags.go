package usecase

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
)

// Tag identifies one state of a thing: it changes when the thing does (an entity tag, RFC 9110,
// section 8.8.3). It is a hash of the record, so whatever returns a thing can give its tag.
//
// A use case that changes one thing takes the tag that its caller has seen, and refuses with
// ErrChanged if the thing is different now. Without a tag it changes whatever is there.
type Tag string

// TagOf is the tag of a thing as a use case returned it.
func TagOf(thing any) Tag {
	recorded := thing
	switch thing := recorded.(type) {
	case cluster.Tenant:
		thing.Quota = cluster.Quota{} // the quota has a tag of its own
		recorded = thing
	case cluster.Node:
		recorded = uncounted(thing)
	case cluster.Job: // only what users declare
		recorded = []any{thing.ID, thing.Spec, thing.Recipe}
	case cluster.Channel: // only what users declare
		recorded = []any{thing.ID, thing.Sealed, thing.From, thing.To, thing.ErrorsOnly}
	case ImageUpload:
		recorded = thing.Image
	case cluster.Service: // only what users declare
		recorded = []any{thing.ID, thing.Spec, thing.Current.Recipe}
	case ExternalIP:
		recorded = thing.ExternalIP
	}
	text, err := json.Marshal(recorded)
	if err != nil {
		panic(fmt.Sprintf("controller: %T is recorded as JSON: %v", thing, err))
	}
	sum := sha256.Sum256(text)
	return Tag(hex.EncodeToString(sum[:16]))
}

// ErrChanged is of class cluster.ErrConflict: the thing has changed after its caller looked at it.
var ErrChanged = fmt.Errorf("%w: it has changed since you read it; read it again and retry", cluster.ErrConflict)

// CheckMatch refuses the change of a thing that has none of these tags. Without tags it allows any.
func CheckMatch(what, ref string, thing any, match []Tag) error {
	if len(match) == 0 || slices.Contains(match, TagOf(thing)) {
		return nil
	}
	return cluster.WithCause(fmt.Errorf("%s %q: %w", what, ref, ErrChanged), cluster.CauseChanged)
}
