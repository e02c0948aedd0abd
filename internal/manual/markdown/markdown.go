// Package markdown finds the links and headings of a page as GitHub shows it. It knows fenced code,
// code spans and comments, and is not a complete parser.
package markdown

import (
	"fmt"
	"html"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
)

// Repository is the address below which GitHub shows the files of the tree.
const Repository = "https://github.com/ciaocloud/ciao"

var (
	fence       = regexp.MustCompile("^[ \t>]*(```+|~~~+)([^`]*)$")
	opening     = regexp.MustCompile("\\\\[[:punct:]]|`+|<!--")
	inline      = regexp.MustCompile(`\]\(\s*<?((?:[^()"]|\([^()]*\))*?)>?\s*(?:"[^"]*"\s*)?\)`)
	definition  = regexp.MustCompile(`(?m)^ {0,3}\[([^\]^][^\]]*)\]:\s*<?([^\s>]+)`)
	attribute   = regexp.MustCompile(`<(?:a|img|source)\s[^>]*?\b(?:href|src|srcset)="([^"]*)"`)
	reference   = regexp.MustCompile(`\[([^\[\]]+)\]\[([^\[\]]*)\]`)
	heading     = regexp.MustCompile(`(?m)^ {0,3}#{1,6}[ \t](.+?)(?: +#+)? *$`)
	linked      = regexp.MustCompile(`\[([^\]]*)\]\([^)]*\)`)
	notInAnchor = regexp.MustCompile(`[^\p{L}\p{M}\p{N}_ -]`)
	onGitHub    = regexp.MustCompile(`^` + regexp.QuoteMeta(Repository) + `/(?:blob|tree|raw)/main/`)
)

// Link is the target of a link or an image, and its position in the page.
type Link struct {
	Target     string
	Start, End int
}

// Links returns a page's inline links and images, link definitions and HTML links, in order.
func Links(page string) (links []Link) {
	text := prose(page)
	for _, form := range []*regexp.Regexp{inline, definition, attribute} {
		for _, match := range form.FindAllStringSubmatchIndex(text, -1) {
			start, end := match[len(match)-2], match[len(match)-1]
			links = append(links, Link{page[start:end], start, end})
		}
	}
	slices.SortFunc(links, func(a, b Link) int { return a.Start - b.Start })
	return links
}

// Resolve returns the file and the anchor that a link on the named page leads to. Both files are
// relative to the root of the tree. local is false for a link to another site.
func (l Link) Resolve(page string) (file, anchor string, local bool) {
	target, err := url.Parse(onGitHub.ReplaceAllString(l.Target, "/"))
	switch {
	case err != nil || l.Target == "": // no file has this name
		return l.Target, "", true
	case target.Scheme != "" || target.Host != "":
		return "", "", false
	case target.Path == "":
		return page, target.Fragment, true
	case path.IsAbs(target.Path):
		return path.Clean("." + target.Path), target.Fragment, true
	}
	return path.Join(path.Dir(page), target.Path), target.Fragment, true
}

// Undefined returns the reference links, such as [text][label], whose label the page does not
// define.
func Undefined(page string) (links []string) {
	text := prose(page)
	label := func(start, end int) string {
		return strings.ToLower(strings.Join(strings.Fields(page[start:end]), " "))
	}
	defined := map[string]bool{}
	for _, match := range definition.FindAllStringSubmatchIndex(text, -1) {
		defined[label(match[2], match[3])] = true
	}
	for _, match := range reference.FindAllStringSubmatchIndex(text, -1) {
		name := label(match[4], match[5])
		if name == "" {
			name = label(match[2], match[3])
		}
		if !defined[name] {
			links = append(links, page[match[0]:match[1]])
		}
	}
	return links
}

// Heading is a line that begins with #.
type Heading struct {
	Anchor string // as on GitHub, where repeated ones end in -1, -2 and so on
	End    int    // the position after its text
}

// Headings returns a page's headings, in order.
func Headings(page string) (headings []Heading) {
	used := map[string]bool{}
	for _, match := range heading.FindAllStringSubmatchIndex(prose(page), -1) {
		text := html.UnescapeString(linked.ReplaceAllString(strings.TrimSpace(page[match[2]:match[3]]), "$1"))
		plain := strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(text), ""), " ", "-")
		anchor := plain
		for n := 1; used[anchor]; n++ {
			anchor = fmt.Sprintf("%s-%d", plain, n)
		}
		used[anchor] = true
		headings = append(headings, Heading{anchor, match[3]})
	}
	return headings
}

// prose returns the page with its code, comments and escapes overwritten. Positions do not change.
func prose(page string) string {
	text := []byte(withoutBlocks(page))
	for at := 0; ; {
		match := opening.FindIndex(text[at:])
		if match == nil {
			return string(text)
		}
		start, end := at+match[0], at+match[1]
		if length, closed := closing(string(text[start:end]), string(text[end:])); closed {
			end += length
			overwrite(text[start:end])
		}
		at = end
	}
}

// closing returns the length of the rest of an escape, a comment or a code span.
func closing(mark, rest string) (length int, closed bool) {
	switch mark[0] {
	case '\\':
		return 0, true
	case '<':
		comment, _, closed := strings.Cut(rest, "-->")
		return len(comment + "-->"), closed
	}
	paragraph, _, _ := strings.Cut(rest, "\n\n")
	for at := 0; at < len(paragraph); at++ {
		run := len(paragraph[at:]) - len(strings.TrimLeft(paragraph[at:], "`"))
		if at += run; run == len(mark) {
			return at, true
		}
	}
	return 0, false
}

func withoutBlocks(page string) string {
	var text []byte
	open := "" // the fence of the current block
	for line := range strings.Lines(page) {
		text = append(text, line...)
		match := fence.FindStringSubmatch(line)
		switch {
		case match == nil && open == "":
			continue
		case open == "":
			open = match[1]
		case match != nil && strings.HasPrefix(match[1], open) && strings.TrimSpace(match[2]) == "":
			open = ""
		}
		overwrite(text[len(text)-len(line):])
	}
	return string(text)
}

func overwrite(text []byte) {
	for i, b := range text {
		if b != '\n' {
			text[i] = 'x'
		}
	}
}
