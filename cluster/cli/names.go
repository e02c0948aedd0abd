package cli

import (
	"context"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster/client"
)

// referringColumns hold ids, or sentences with ids. Other columns are never rewritten: "id" is
// wanted as it is, and so is text that users wrote, such as labels and commands.
var referringColumns = []string{"copy of", "instance", "message", "node", "placement", "reason", "refused by", "replaces", "tenant"}

// idWord matches an id that begins a word, or a command in backquotes, which must stay as it is.
// An id in a path, in quotes or in parentheses does not match.
var idWord = regexp.MustCompile("`[^`]*`|(?:^| )([0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12})")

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
		if slices.Contains(referringColumns, title) {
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
		replaceIDs(*text, func(id string) string {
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
		*text = replaceIDs(*text, func(id string) string {
			if slices.Contains(keep, id) {
				return ""
			}
			return d.names[id]
		})
	}
}

// replaceIDs replaces each id that is a word of text with its name, unless that is empty.
func replaceIDs(text string, name func(id string) string) string {
	var out strings.Builder
	done := 0
	for _, match := range idWord.FindAllStringSubmatchIndex(text, -1) {
		start, end := match[2], match[3]
		if start < 0 || !endsWord(text[end:]) {
			continue
		}
		if name := name(text[start:end]); name != "" {
			out.WriteString(text[done:start] + name)
			done = end
		}
	}
	return out.String() + text[done:]
}

// endsWord reports whether rest begins with a space after optional punctuation, unlike ".qcow2".
func endsWord(rest string) bool {
	rest = strings.TrimLeft(rest, ".,:;)")
	return rest == "" || rest[0] == ' ' || rest[0] == '\n'
}
