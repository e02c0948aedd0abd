package nouns

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// referringColumns hold ids, or sentences with ids. Other columns are never rewritten: "id" is
// wanted as it is, and so is text that users wrote, such as labels and commands.
var referringColumns = []string{
	"copy of", "from node", "includes", "instance", "message", "node", "placement", "reason", "refused by", "replaces", "shared by", "tenant", "to node",
}

// Refers reports whether a column holds ids that people should see as names.
func Refers(title string) bool { return slices.Contains(referringColumns, title) }

// idWord matches an id that begins a word, or a command in backquotes, which must stay as it is.
// An id in a path, in quotes or in parentheses does not match.
var idWord = lazyregexp.New("`[^`]*`|(?:^| )([0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12})")

// ReplaceIDs replaces each id that is a word of text with its name, unless that is empty.
func ReplaceIDs(text string, name func(id string) string) string {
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

// Names maps ids to names.
type Names map[string]string

// Replace returns text with names in place of the ids that have one.
func (n Names) Replace(text string) string {
	if len(n) == 0 {
		return text
	}
	return ReplaceIDs(text, func(id string) string { return n[id] })
}

// NamesIn looks up the ids in the referring columns of rows, with one request or none. If that
// fails, as with older controllers, the ids stay.
func NamesIn(ctx context.Context, c *client.Client, columns []terminal.Column[any], rows [][]string) Names {
	ids := map[string]bool{}
	for j, column := range columns {
		if !Refers(column.Title) {
			continue
		}
		for _, row := range rows {
			ReplaceIDs(row[j], func(id string) string { ids[id] = true; return "" })
		}
	}
	if len(ids) == 0 {
		return nil
	}
	names, _ := c.Names(ctx, slices.Collect(maps.Keys(ids)))
	return names
}
