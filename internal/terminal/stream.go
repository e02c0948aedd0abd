package terminal

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"
)

// Stream writes items as they come: as a table one a line, below its titles; as JSON one object a
// line; as YAML one document each.
type Stream[T any] struct {
	out     io.Writer
	form    Output
	columns []Column[T]
	widths  []int // of the table's columns so far
}

// NewStream begins a stream.
func NewStream[T any](out io.Writer, form Output, columns []Column[T]) *Stream[T] {
	return &Stream[T]{out: out, form: form, columns: columns}
}

// Write writes one item.
func (s *Stream[T]) Write(item T) error {
	switch {
	case s.form.Template != "":
		return execute(s.out, s.form, item)
	case s.form.Format == "json":
		data, err := json.Marshal(item)
		if err == nil {
			_, err = fmt.Fprintf(s.out, "%s\n", Escape(string(data)))
		}
		return err
	case s.form.Format == "yaml":
		if _, err := fmt.Fprintln(s.out, "---"); err != nil {
			return err
		}
		return s.form.encode(s.out, item)
	}
	return s.row(item)
}

// Begin writes the titles of a table, with columns that are wide enough for the given items.
// Without it the first Write does so.
func (s *Stream[T]) Begin(items []T) error {
	if s.form.Template != "" || s.form.Format == "json" || s.form.Format == "yaml" {
		return nil
	}
	titles := make([]string, len(s.columns))
	s.widths = make([]int, len(s.columns))
	for i, column := range s.columns {
		titles[i] = strings.ToUpper(column.Title)
	}
	for _, row := range tableOf(s.form, s.columns, items...).rows {
		for i, cell := range row {
			s.widths[i] = max(s.widths[i], utf8.RuneCountInString(cell))
		}
	}
	return s.line(titles)
}

func (s *Stream[T]) row(item T) error {
	if s.widths == nil {
		if err := s.Begin([]T{item}); err != nil {
			return err
		}
	}
	return s.line(tableOf(s.form, s.columns, item).rows[0])
}

// line pads all cells but the last to the widest of their column so far: what was written cannot
// move any more.
func (s *Stream[T]) line(cells []string) error {
	var text strings.Builder
	for i, cell := range cells {
		text.WriteString(cell)
		if i == len(cells)-1 {
			break
		}
		width := utf8.RuneCountInString(cell)
		s.widths[i] = max(s.widths[i], width)
		text.WriteString(strings.Repeat(" ", s.widths[i]-width+2))
	}
	_, err := fmt.Fprintln(s.out, text.String())
	return err
}
