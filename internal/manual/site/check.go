package main

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/url"
	"path"
	"slices"

	"golang.org/x/net/html"
)

// builtPage is what the check needs of a page of HTML.
type builtPage struct {
	ids   map[string]bool
	links []builtLink
}

type builtLink struct {
	target string
	loaded bool // the browser requests it without a click
}

// check reports links to files and anchors that the site lacks, and requests to other sites.
func check(site fs.FS) error {
	pages := map[string]builtPage{}
	err := fs.WalkDir(site, ".", func(name string, _ fs.DirEntry, err error) error {
		if err == nil && path.Ext(name) == ".html" {
			pages[name], err = readBuiltPage(site, name)
		}
		return err
	})
	if err != nil {
		return err
	}
	var problems []error
	for _, name := range slices.Sorted(maps.Keys(pages)) {
		for _, link := range pages[name].links {
			if err := checkLink(site, pages, name, link); err != nil {
				problems = append(problems, fmt.Errorf("%s links to %s: %w", name, link.target, err))
			}
		}
	}
	return errors.Join(problems...)
}

func checkLink(site fs.FS, pages map[string]builtPage, file string, link builtLink) error {
	target, err := url.Parse(link.target)
	switch {
	case err != nil:
		return err
	case target.Host != "" && link.loaded:
		return errors.New("the site must load nothing from other hosts; add the file to the repository")
	case target.Host != "" || target.Scheme != "":
		return nil
	case target.Path != "":
		file = path.Join(path.Dir(file), target.Path)
	}
	if _, err := fs.Stat(site, file); err != nil || path.IsAbs(target.Path) {
		return errors.New("no such file in the site")
	}
	if page, found := pages[file]; found && target.Fragment != "" && !page.ids[target.Fragment] {
		return errors.New("no such anchor")
	}
	return nil
}

func readBuiltPage(site fs.FS, name string) (builtPage, error) {
	page := builtPage{ids: map[string]bool{}}
	data, err := fs.ReadFile(site, name)
	if err != nil {
		return page, err
	}
	document, err := html.Parse(bytes.NewReader(data))
	if err != nil {
		return page, err
	}
	for node := range document.Descendants() {
		for _, attribute := range node.Attr {
			switch attribute.Key {
			case "id":
				page.ids[attribute.Val] = true
			case "href", "src", "srcset":
				page.links = append(page.links, builtLink{attribute.Val, node.Data != "a"})
			}
		}
	}
	return page, nil
}
