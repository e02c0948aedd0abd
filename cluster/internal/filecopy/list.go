package filecopy

import (
	"archive/tar"
	"cmp"
	"context"
	"fmt"
	"path"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/clip"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// List returns a page of a directory, or a single file. It follows symbolic links. An empty source
// is the innermost directory that contains all mounts. Its memory depends only on limit.
func (m Mounts) List(ctx context.Context, source, after string, limit int) (cluster.FileList, error) {
	p := newPage(after, limit)
	file, err := m.resolve(ctx, cmp.Or(source, m.common()), true, func(h *tar.Header) { p.add(entryOf(h.Name, h)) })
	if err != nil {
		return cluster.FileList{}, err
	}
	if file.header.Typeflag != tar.TypeDir {
		p.add(entryOf(file.name, &file.header))
		return p.list(path.Dir(file.name)), nil
	}
	added := map[string]bool{}
	for _, point := range m.below(file.name) {
		if name, _, _ := strings.Cut(rebase(point, file.name, "."), "/"); !added[name] {
			added[name] = true
			p.add(cluster.FileEntry{Name: name, Type: cluster.FileDirectory})
		}
	}
	return p.list(file.name), nil
}

func (m Mounts) common() (directory string) {
	for point := range m {
		for directory = cmp.Or(directory, point); !Within(point, directory); {
			directory = path.Dir(directory)
		}
	}
	return directory
}

// maxName is NAME_MAX on Linux. Longer file names, which only a forged backup has, are truncated.
const maxName = 255

func entryOf(name string, h *tar.Header) cluster.FileEntry {
	// The conversion replaces invalid bytes as JSON does, so that the cursor survives the API.
	entry := cluster.FileEntry{Name: string([]rune(clip.Runes(path.Base(name), maxName))), Type: cluster.FileSpecial, Mode: fmt.Sprintf("%03o", h.Mode)}
	if at := h.ModTime.UTC(); at.Year() >= 0 && at.Year() <= 9999 { // other years cannot be encoded in JSON
		entry.Modified = at
	}
	switch h.Typeflag {
	case tar.TypeReg:
		entry.Type, entry.Bytes = cluster.FileRegular, h.Size
	case tar.TypeDir:
		entry.Type = cluster.FileDirectory
	case tar.TypeSymlink:
		entry.Type = cluster.FileLink
	}
	return entry
}

// page selects the first entries after a cursor. Names that are not UTF-8 can look the same, so a
// cursor is NAME/N, where N is the number of entries with that name on earlier pages.
type page struct {
	after         string
	listed, limit int

	items            []cluster.FileEntry
	total, namesakes int
	more             bool
}

func newPage(cursor string, limit int) *page {
	name, number, _ := strings.Cut(cursor, "/")
	listed, _ := strconv.Atoi(number) // without one, the page begins at the name
	return &page{after: name, listed: listed, limit: limit, items: []cluster.FileEntry{}}
}

func (p *page) add(entry cluster.FileEntry) {
	p.total++
	if entry.Name == p.after {
		p.namesakes++
	}
	if entry.Name > p.after || entry.Name == p.after && p.namesakes > p.listed {
		p.items = append(p.items, entry)
	}
	if len(p.items) >= 2*p.limit {
		p.trim()
	}
}

func (p *page) trim() {
	sorting.SortStable(p.items, func(a, b cluster.FileEntry) int { return cmp.Compare(a.Name, b.Name) })
	if len(p.items) > p.limit {
		p.items, p.more = p.items[:p.limit], true
	}
}

func (p *page) list(directory string) cluster.FileList {
	p.trim()
	list := cluster.FileList{Directory: directory, Items: p.items, Total: p.total}
	if !p.more {
		return list
	}
	last, listed := p.items[p.limit-1].Name, 0
	if last == p.after {
		listed = p.listed
	}
	for _, entry := range p.items {
		if entry.Name == last {
			listed++
		}
	}
	list.Next = fmt.Sprintf("%s/%d", last, listed)
	return list
}
