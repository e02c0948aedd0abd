package nouns

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster/client"
)

// Bounds of the lookup. Without names, output still has the ids.
const (
	NamesTimeout   = 5 * time.Second
	maxCachedNames = 100_000 // for `list events --follow`, which may run for months
)

// Directory replaces ids with names in text for people. It asks the controller once for all ids of
// a table, and not at all if there are none.
type Directory struct {
	Client *client.Client
	names  map[string]string // by id; empty if the id has no name
}

// Table rewrites the cells of the referring columns.
func (d *Directory) Table(ctx context.Context, titles []string, rows [][]string) {
	var cells []*string
	for column, title := range titles {
		if Refers(title) {
			for _, row := range rows {
				cells = append(cells, &row[column])
			}
		}
	}
	d.Rewrite(ctx, nil, cells...)
}

// Rewrite replaces the ids in texts, except those in keep.
func (d *Directory) Rewrite(ctx context.Context, keep []string, texts ...*string) {
	if d.names == nil || len(d.names) > maxCachedNames {
		d.names = map[string]string{}
	}
	var unknown []string
	for _, text := range texts {
		ReplaceIDs(*text, func(id string) string {
			if _, known := d.names[id]; !known {
				d.names[id], unknown = "", append(unknown, id)
			}
			return ""
		})
	}
	ctx, cancel := context.WithTimeout(ctx, NamesTimeout)
	defer cancel()
	found, _ := d.Client.Names(ctx, unknown) // older controllers do not have this route
	maps.Copy(d.names, found)
	for _, text := range texts {
		*text = ReplaceIDs(*text, func(id string) string {
			if slices.Contains(keep, id) {
				return ""
			}
			return d.names[id]
		})
	}
}
