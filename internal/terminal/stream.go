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
	streamWriter
	columns []Column[T]
}

// streamWriter is the part of a Stream that does not depend on the type of its items.
type streamWriter struct {
	out    io.Writer
	form   Output
	widths []int // of the table's columns so far
}

// NewStream begins a stream.
func NewStream[T any](out io.Writer, form Output, columns []Column[T]) *Stream[T] {
	return &Stream[T]{streamWriter{out: out, form: form}, columns}
}

// Write writes one item.
func (s *Stream[T]) Write(item T) error {
	if !s.isTable() {
		return s.value(item)
	}
	return s.row(tableOf(s.form, s.columns, item))
}

// Begin writes the titles of a table, with columns that are wide enough for the given items.
// Without it the first Write does so.
func (s *Stream[T]) Begin(items []T) error {
	if !s.isTable() {
		return nil
	}
	return s.begin(tableOf(s.form, s.columns, items...))
}

func (s *streamWriter) isTable() bool {
	return s.form.Template == "" && s.form.Format != "json" && s.form.Format != "yaml"
}

func (s *streamWriter) value(item any) error {
	switch {
	case s.form.Template != "":
		return execute(s.out, s.form, item)
	case s.form.Format == "json":
		data, err := json.Marshal(item)
		if err == nil {
			_, err = fmt.Fprintf(s.out, "%s\n", Escape(string(data)))
		}
		return err
	}
	if _, err := fmt.Fprintln(s.out, "---"); err != nil {
		return err
	}
	return s.form.encode(s.out, item)
}

func (s *streamWriter) begin(t table) error {
	titles := make([]string, len(t.titles))
	s.widths = make([]int, len(t.titles))
	for i, title := range t.titles {
		titles[i] = strings.ToUpper(title)
	}
	for _, row := range t.rows {
		for i, cell := range row {
			s.widths[i] = max(s.widths[i], utf8.RuneCountInString(cell))
		}
	}
	return s.line(titles)
}

func (s *streamWriter) row(t table) error {
	if s.widths == nil {
		if err := s.begin(t); err != nil {
			return err
		}
	}
	return s.line(t.rows[0])
}

// line pads all cells but the last to the widest of their column so far: what was written cannot
// move any more.
func (s *streamWriter) line(cells []string) error {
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
