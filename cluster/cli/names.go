package cli

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/nouns"
)

// Bounds of the lookup. Without names, output still has the ids.
const (
	namesTimeout   = 5 * time.Second
	maxCachedNames = 100_000 // for `list events --follow`, which may run for months
)

// directory replaces ids with names in text for people. It asks the controller once for all ids of
// a table, and not at all if there are none.
type directory struct {
	client *client.Client
	names  map[string]string // by id; empty if the id has no name
}

// table rewrites the cells of the referring columns.
func (d *directory) table(ctx context.Context, titles []string, rows [][]string) {
	var cells []*string
	for column, title := range titles {
		if nouns.Refers(title) {
			for _, row := range rows {
				cells = append(cells, &row[column])
			}
		}
	}
	d.rewrite(ctx, nil, cells...)
}

// error rewrites the message of an error. Ids that the user typed stay as they are.
func (d *directory) error(ctx context.Context, err error, typed []string) error {
	if err == nil {
		return nil
	}
	message := err.Error()
	d.rewrite(ctx, typed, &message)
	return reworded{err, message}
}

type reworded struct {
	cause   error
	message string
}

func (r reworded) Error() string { return r.message }
func (r reworded) Unwrap() error { return r.cause }

func (d *directory) rewrite(ctx context.Context, keep []string, texts ...*string) {
	if d.names == nil || len(d.names) > maxCachedNames {
		d.names = map[string]string{}
	}
	var unknown []string
	for _, text := range texts {
		nouns.ReplaceIDs(*text, func(id string) string {
			if _, known := d.names[id]; !known {
				d.names[id], unknown = "", append(unknown, id)
			}
			return ""
		})
	}
	ctx, cancel := context.WithTimeout(ctx, namesTimeout)
	defer cancel()
	found, _ := d.client.Names(ctx, unknown) // older controllers do not have this route
	maps.Copy(d.names, found)
	for _, text := range texts {
		*text = nouns.ReplaceIDs(*text, func(id string) string {
			if slices.Contains(keep, id) {
				return ""
			}
			return d.names[id]
		})
	}
}
