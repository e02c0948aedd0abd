package main

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/internal/manual/markdown"
)

const (
	index    = "docs/README.md"
	adrIndex = "docs/adr/README.md"
)

var (
	listItem = regexp.MustCompile(`^( *)- (.+)$`)
	pageLink = regexp.MustCompile(`\[([^\]]+)\]\(([^)]+)\)`)
)

// contents is the site's navigation.
type contents struct {
	summary strings.Builder // in the format of mdBook's SUMMARY.md
	pages   []string        // relative to the root of the tree
}

// readContents makes the navigation from the headings and lists of the index. An entry without a
// link is a group. The ADRs follow their own index.
func readContents(tree fs.FS) (*contents, error) {
	text, err := fs.ReadFile(tree, index)
	if err != nil {
		return nil, err
	}
	c := &contents{pages: []string{index}}
	fmt.Fprintf(&c.summary, "# Summary\n\n[Contents](%s)\n", sitePath(index))
	inPart := false
	for line := range strings.SplitSeq(string(text), "\n") {
		if title, found := strings.CutPrefix(line, "## "); found {
			fmt.Fprintf(&c.summary, "\n# %s\n\n", title)
			inPart = true
		} else if item := listItem.FindStringSubmatch(line); item != nil && inPart {
			if err := c.entry(tree, item[1], item[2]); err != nil {
				return nil, fmt.Errorf("%s: %q: %w", index, line, err)
			}
		}
	}
	return c, nil
}

func (c *contents) entry(tree fs.FS, indent, text string) error {
	links := pageLink.FindAllStringSubmatch(text, -1)
	if len(links) == 0 {
		fmt.Fprintf(&c.summary, "%s- [%s]()\n", indent, text)
		return nil
	}
	page, anchor, _ := markdown.Link{Target: links[0][2]}.Resolve(index)
	if len(links) > 1 || anchor != "" || path.Ext(page) != ".md" || slices.Contains(c.pages, page) {
		return errors.New("an entry must link to one whole page, which no other entry has")
	}
	c.add(indent, links[0][1], page)
	if page != adrIndex {
		return nil
	}
	records, err := fs.Glob(tree, "docs/adr/[0-9]*.md")
	if err != nil {
		return err
	}
	for _, record := range records {
		text, err := fs.ReadFile(tree, record)
		if err != nil {
			return err
		}
		title, _, _ := strings.Cut(string(text), "\n")
		c.add(indent+"  ", strings.TrimPrefix(title, "# "), record)
	}
	return nil
}

func (c *contents) add(indent, title, page string) {
	fmt.Fprintf(&c.summary, "%s- [%s](%s)\n", indent, title, sitePath(page))
	c.pages = append(c.pages, page)
}

// sitePath returns where a file of the tree is in the book. The folder docs is the site's root.
func sitePath(file string) string {
	if file == "README.md" {
		return "overview.md"
	}
	file = strings.TrimPrefix(file, "docs/")
	if path.Base(file) == "README.md" {
		return path.Join(path.Dir(file), "index.md")
	}
	return file
}
