package main

import (
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/internal/manual/markdown"
)

var imageTypes = []string{".gif", ".jpeg", ".jpg", ".png", ".svg", ".webp"}

// book is the source of the site while it is collected.
type book struct {
	tree  fs.FS
	pages []string
	files map[string]string // by path in the book
}

// bookSources returns the files that mdBook reads: the navigation, the pages and their images.
func bookSources(tree fs.FS) (map[string]string, error) {
	contents, err := readContents(tree)
	if err != nil {
		return nil, err
	}
	b := book{tree, contents.pages, map[string]string{"SUMMARY.md": contents.summary.String()}}
	for _, page := range b.pages {
		data, err := fs.ReadFile(tree, page)
		if err != nil {
			return nil, err
		}
		text := withAnchors(string(data))
		for _, link := range slices.Backward(markdown.Links(text)) {
			target, err := b.target(page, link)
			if err != nil {
				return nil, fmt.Errorf("%s links to %s: %w", page, link.Target, err)
			}
			text = text[:link.Start] + target + text[link.End:]
		}
		b.files[sitePath(page)] = text
	}
	return b.files, nil
}

// withAnchors gives each heading the anchor that it has on GitHub.
func withAnchors(page string) string {
	for _, heading := range slices.Backward(markdown.Headings(page)) {
		page = page[:heading.End] + " {#" + heading.Anchor + "}" + page[heading.End:]
	}
	return page
}

// target returns where a link leads in the site. It adds images to the book, and sends links to
// files that are not pages to GitHub.
func (b book) target(page string, link markdown.Link) (string, error) {
	file, anchor, local := link.Resolve(page)
	if !local {
		return link.Target, nil
	}
	if anchor != "" {
		anchor = "#" + anchor
	}
	info, err := fs.Stat(b.tree, file)
	if err != nil {
		return "", err
	}
	if readme := path.Join(file, "README.md"); slices.Contains(b.pages, readme) {
		file = readme
	}
	switch {
	case slices.Contains(b.pages, file):
	case slices.Contains(imageTypes, path.Ext(file)):
		image, err := fs.ReadFile(b.tree, file)
		if err != nil {
			return "", err
		}
		b.files[sitePath(file)] = string(image)
	case info.IsDir():
		return markdown.Repository + "/tree/main/" + file + anchor, nil
	default:
		return markdown.Repository + "/blob/main/" + file + anchor, nil
	}
	if file == page && anchor != "" {
		return anchor, nil
	}
	return strings.Repeat("../", strings.Count(sitePath(page), "/")) + sitePath(file) + anchor, nil
}
