package apiserver

import (
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/ciaocloud/ciao/cluster/controller/usecase"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// tagged is a body with the version of the resource that it shows.
type tagged struct {
	ETag string `header:"ETag" doc:"version of the resource, for If-Match"`
	Body any
}

// entityTag is a tag as a strong ETag; there is none for who cannot change the thing.
func entityTag(tag usecase.Tag) string {
	if tag == "" {
		return ""
	}
	return `"` + string(tag) + `"`
}

// Matching is the part of an input that guards a change against lost updates (RFC 9110, section
// 13.1.1).
type Matching struct {
	IfMatch string `header:"If-Match" doc:"one or more ETags; the change is made only if the resource still has one of them; * matches any"`

	tags []usecase.Tag
}

// Resolve implements huma.Resolver: a list may come in several lines.
func (m *Matching) Resolve(ctx huma.Context) []error {
	var lines []string
	ctx.EachHeader(func(name, value string) {
		if strings.EqualFold(name, "If-Match") {
			lines = append(lines, value)
		}
	})
	text := strings.Join(lines, ",")
	tags, ok := entityTags(text)
	if !ok || len(lines) > 0 && text == "" { // an unset variable must not turn the check off
		return []error{&huma.ErrorDetail{Location: "header.If-Match", Value: text, Message: "write the ETag of an earlier answer, quotes included, or several with commas between them, or *"}}
	}
	m.tags = tags
	return nil
}

// match is what the thing may be; nothing when any will do.
func (m Matching) match() []usecase.Tag { return m.tags }

// listedTag is one element of a list of tags, which may be empty, with the comma behind it (RFC
// 9110, sections 5.6.1 and 8.8.3).
var listedTag = lazyregexp.New(`^[ \t]*(?:(W/)?"([^\x00-\x20"\x7f]*)")?[ \t]*(?:,|$)`)

// entityTags parses a list of tags, and returns none for * and for the empty text.
func entityTags(text string) (tags []usecase.Tag, ok bool) {
	if text == "" || strings.TrimSpace(text) == "*" {
		return nil, true
	}
	for text != "" {
		found := listedTag.FindStringSubmatch(text)
		if found == nil {
			return nil, false
		}
		if text = text[len(found[0]):]; strings.Contains(found[0], `"`) {
			// a weak one never matches, as it should
			tags = append(tags, usecase.Tag(found[1]+found[2]))
		}
	}
	return tags, len(tags) > 0
}
