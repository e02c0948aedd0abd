// Package live keeps a page in a browser current. The server renders the page again, and an event
// stream carries only the pieces that differ to templates/web/live.js.
//
// A piece is an element with an id, outside SVG. Templates must close every element that is not
// void.
package live

import (
	"bytes"
	"hash/fnv"
	"strconv"
	"strings"

	"golang.org/x/net/html"
)

// Version identifies rendered HTML, so that a stream need not repeat what the page already shows.
func Version(rendered []byte) string {
	digest := fnv.New64a()
	digest.Write(rendered)
	return strconv.FormatUint(digest.Sum64(), 36)
}

// View is what a browser shows of one root piece. The zero value shows nothing yet.
type View struct{ shown *piece }

// Update takes the root's new HTML, and returns the pieces that the browser has to merge. In each,
// a nested piece that the browser already has is an empty element with the attribute data-same.
func (v *View) Update(rendered []byte) (changed []string) {
	if v.shown != nil && v.shown.html == string(rendered) {
		return nil
	}
	now := split(string(rendered))
	for _, root := range now.children {
		changed = diff(changed, v.shown.child(root), root)
	}
	v.shown = now
	return changed
}

type piece struct {
	id, tag  string
	html     string // all of it
	offset   int    // in its parent's html
	children []*piece
	byID     map[string]*piece
}

// child returns p's child that corresponds to a piece of a later rendering, or nil.
func (p *piece) child(later *piece) *piece {
	if p == nil || p.byID[later.id] == nil || p.byID[later.id].tag != later.tag {
		return nil
	}
	return p.byID[later.id]
}

func diff(changed []string, old, now *piece) []string {
	switch {
	case old == nil:
		return append(changed, now.html)
	case old.html == now.html:
		return changed
	}
	if outline := now.outline(old); outline != old.outline(old) {
		changed = append(changed, outline)
	}
	for _, child := range now.children {
		if before := old.child(child); before != nil {
			changed = diff(changed, before, child)
		}
	}
	return changed
}

// outline is p's HTML with placeholders for the children that known has.
func (p *piece) outline(known *piece) string {
	var out strings.Builder
	at := 0
	for _, child := range p.children {
		if known.child(child) == nil {
			continue
		}
		out.WriteString(p.html[at:child.offset])
		out.WriteString("<" + child.tag + ` id="` + html.EscapeString(child.id) + `" data-same></` + child.tag + ">")
		at = child.offset + len(child.html)
	}
	out.WriteString(p.html[at:])
	return out.String()
}

var void = map[string]bool{"br": true, "col": true, "hr": true, "img": true, "input": true, "link": true, "meta": true, "wbr": true}

// split returns a piece without an id whose children are the outermost pieces of the HTML.
func split(text string) *piece {
	type unclosed struct {
		*piece
		start, depth int
	}
	all := &piece{html: text}
	stack := []unclosed{{piece: all, depth: -1}}
	tokens := html.NewTokenizer(strings.NewReader(text))
	for end, depth, inSVG := 0, 0, 0; ; {
		kind, start := tokens.Next(), end
		end += len(tokens.Raw())
		top := stack[len(stack)-1]
		switch kind {
		case html.ErrorToken:
			return all
		case html.StartTagToken:
			mayHaveID := bytes.Contains(tokens.Raw(), []byte("id="))
			name, _ := tokens.TagName()
			if void[string(name)] {
				continue
			}
			if mayHaveID && inSVG == 0 {
				if p := (&piece{tag: string(name), id: idOf(tokens), offset: start - top.start}); p.id != "" {
					stack = append(stack, unclosed{p, start, depth})
				}
			}
			if string(name) == "svg" {
				inSVG++
			}
			depth++
		case html.EndTagToken:
			if name, _ := tokens.TagName(); string(name) == "svg" {
				inSVG--
			}
			if depth--; len(stack) > 1 && depth == top.depth {
				top.html = text[top.start:end]
				stack = stack[:len(stack)-1]
				stack[len(stack)-1].adopt(top.piece)
			}
		}
	}
}

func (p *piece) adopt(child *piece) {
	if p.byID == nil {
		p.byID = map[string]*piece{}
	}
	p.children = append(p.children, child)
	p.byID[child.id] = child
}

func idOf(tokens *html.Tokenizer) string {
	for {
		key, value, more := tokens.TagAttr()
		if string(key) == "id" {
			return string(value)
		}
		if !more {
			return ""
		}
	}
}
