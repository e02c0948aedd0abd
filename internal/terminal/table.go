package terminal

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
)

// maxCell is the width beyond which a cell of a list is cut on a terminal, where other cells follow
// it.
const maxCell = 80

// rows writes one item a line. What programs read is whole, and so is the last cell for people:
// there stand the reasons.
func rows[T any](w io.Writer, items []T, columns []Column[T], people bool) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for i, column := range columns {
		fmt.Fprint(table, strings.ToUpper(column.Title), separator(i, columns))
	}
	for _, item := range items {
		for i, column := range columns {
			text := cell(column, item)
			if people && i < len(columns)-1 {
				text = shorten(text)
			}
			fmt.Fprint(table, text, separator(i, columns))
		}
	}
	return table.Flush()
}

func separator[T any](i int, columns []Column[T]) string {
	if i == len(columns)-1 {
		return "\n"
	}
	return "\t"
}

// fields writes one field of an item a line.
func fields[T any](w io.Writer, item T, columns []Column[T]) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, column := range columns {
		fmt.Fprintf(table, "%s\t%s\n", column.Title, cell(column, item))
	}
	return table.Flush()
}

func cell[T any](column Column[T], item T) string {
	if text := Printable(column.Value(item)); text != "" {
		return text
	}
	return "-"
}

func shorten(text string) string {
	if runes := []rune(text); len(runes) > maxCell {
		return string(runes[:maxCell-1]) + "…"
	}
	return text
}
