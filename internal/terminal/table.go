package terminal

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
)

// maxCell is the width at which a cell of a list is cut on a terminal, except in the last column.
const maxCell = 80

// table is the text of a result, safe to print.
type table struct {
	titles   []string
	rows     [][]string
	optional []bool // by column
}

func tableOf[T any](o Output, columns []Column[T], items ...T) table {
	t := table{make([]string, len(columns)), make([][]string, len(items)), make([]bool, len(columns))}
	for i, column := range columns {
		t.titles[i], t.optional[i] = column.Title, column.Optional
	}
	for i, item := range items {
		t.rows[i] = make([]string, len(columns))
		for j, column := range columns {
			t.rows[i][j] = column.Value(item)
		}
	}
	return t.finish(o)
}

// finish rewrites the cells, and makes them safe to print.
func (t table) finish(o Output) table {
	if o.Rewrite != nil {
		o.Rewrite(t.titles, t.rows)
	}
	for _, row := range t.rows {
		for i, cell := range row {
			row[i] = cmp.Or(Printable(cell), "-")
		}
	}
	return t
}

// rows writes one item per line. Long cells are cut for people, but never for programs, and never
// in the last column, which has the reasons.
func rows(w io.Writer, t table, people bool) error {
	out := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(out, strings.ToUpper(strings.Join(t.titles, "\t")))
	for _, row := range t.rows {
		for i := 0; people && i < len(row)-1; i++ {
			row[i] = shorten(row[i])
		}
		fmt.Fprintln(out, strings.Join(row, "\t"))
	}
	return out.Flush()
}

// fields writes one field per line, with an empty line between items.
func fields(w io.Writer, t table) error {
	out := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for i, row := range t.rows {
		if i > 0 {
			fmt.Fprintln(out)
		}
		for j, title := range t.titles {
			if !t.optional[j] || row[j] != "-" {
				fmt.Fprintf(out, "%s\t%s\n", title, row[j])
			}
		}
	}
	return out.Flush()
}

func shorten(text string) string {
	if runes := []rune(text); len(runes) > maxCell {
		return string(runes[:maxCell-1]) + "…"
	}
	return text
}
