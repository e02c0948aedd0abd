package terminal

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// Output is how results are written; its fields come from the flags -o and -f.
type Output struct {
	Format string // table, json or yaml
	// a table has all columns that say something about many things; Check sets it for the format
	// wide
	Wide     bool
	Template string // of text/template, applied to each item instead
}

// Formats are the forms of results.
func Formats() []string { return []string{"table", "wide", "json", "yaml"} }

// For gives a command the flags -o and -f, and checks them before its action.
func (o *Output) For(command *cli.Command) *cli.Command {
	command.Flags = append(command.Flags, o.FormatFlag(),
		&cli.StringFlag{Name: "template", Aliases: []string{"f"}, Destination: &o.Template, Usage: "Go `TEMPLATE` for each item, such as '{{.id}} {{.state}}'"})
	command.Before = func(*cli.Context) error { return o.Check() }
	return command
}

// FormatFlag is -o, for a command that has another use for -f.
func (o *Output) FormatFlag() cli.Flag {
	return &cli.StringFlag{Name: "output", Aliases: []string{"o"}, Value: "table", Destination: &o.Format, Usage: "`FORM` of the result: " + strings.Join(Formats(), ", ")}
}

// Check refuses unknown formats and broken templates before anything is done.
func (o *Output) Check() error {
	if !slices.Contains(Formats(), o.Format) {
		return Usage("%q is not a form of output; use %s", o.Format, strings.Join(Formats(), ", "))
	}
	if slices.Contains(Formats(), o.Template) {
		return Usage("-f takes a template, such as '{{.name}}'; use -o %s", o.Template)
	}
	if o.Format == "wide" {
		o.Format, o.Wide = "table", true
	}
	_, err := o.parse()
	return err
}

// List writes many items. As JSON and YAML they are the HTTP interface's {"items": […], "next":
// ""}.
func List[T any](w io.Writer, o Output, items []T, columns []Column[T]) error {
	switch {
	case o.Template != "":
		for _, item := range items {
			if err := o.execute(w, item); err != nil {
				return err
			}
		}
		return nil
	case o.Format != "table":
		if items == nil {
			items = []T{}
		}
		return o.encode(w, struct {
			Items []T    `json:"items"`
			Next  string `json:"next"`
		}{Items: items})
	}
	return rows(w, items, columns, Interactive(w))
}

// Show writes one item, as a table one field a line.
func Show[T any](w io.Writer, o Output, item T, columns []Column[T]) error {
	switch {
	case o.Template != "":
		return o.execute(w, item)
	case o.Format != "table":
		return o.encode(w, item)
	}
	return fields(w, item, columns)
}

// ShowAll writes what was asked for by name: one item as Show does; several as a list, or as a
// table with an empty line between them.
func ShowAll[T any](w io.Writer, o Output, items []T, columns []Column[T]) error {
	if len(items) == 1 {
		return Show(w, o, items[0], columns)
	}
	if o.Template != "" || o.Format != "table" {
		return List(w, o, items, columns)
	}
	for i, item := range items {
		if i > 0 {
			fmt.Fprintln(w)
		}
		if err := fields(w, item, columns); err != nil {
			return err
		}
	}
	return nil
}

func (o Output) encode(w io.Writer, value any) error {
	var data bytes.Buffer
	encoder := json.NewEncoder(&data)
	encoder.SetEscapeHTML(false) // a terminal is no page: & stays readable
	encoder.SetIndent("", "  ")
	if err := encoder.Encode(value); err != nil {
		return fmt.Errorf("write the result: %w", err)
	}
	text := data.Bytes()
	if o.Format == "yaml" {
		var err error
		if text, err = yamlfile.FromJSON(text); err != nil {
			return fmt.Errorf("write the result: %w", err)
		}
	}
	_, err := w.Write(text)
	return err
}
