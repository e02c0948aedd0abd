package terminal

import (
	"bufio"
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
	// Aliases are other names for fields in templates, such as "SSHPort": "ssh.port".
	Aliases map[string]string
	// Rewrite may change the cells of a table before it is printed. JSON, YAML and templates are
	// not affected.
	Rewrite func(titles []string, rows [][]string)

	notes io.Writer // for advice on a template; nil gives none
}

// Formats are the forms of results.
func Formats() []string { return []string{"table", "wide", "json", "yaml"} }

// For gives a command the flags -o and -f, and checks them before its action.
func (o *Output) For(command *cli.Command) *cli.Command {
	command.Flags = append(command.Flags, o.FormatFlag(),
		&cli.StringFlag{Name: "template", Aliases: []string{"f"}, Destination: &o.Template, Usage: "Go `TEMPLATE` for each item, such as '{{.id}} {{.state}}'"})
	command.Before = func(run *cli.Context) error {
		o.notes = run.App.ErrWriter
		return o.Check()
	}
	return command
}

// FormatFlag is -o, for a command that has another use for -f.
func (o *Output) FormatFlag() cli.Flag {
	return &cli.StringFlag{Name: "output", Aliases: []string{"o"}, Value: "table", Destination: &o.Format, Usage: "output `FORMAT`: " + strings.Join(Formats(), ", ")}
}

// Check refuses unknown formats and broken templates before anything is done.
func (o *Output) Check() error {
	if !slices.Contains(Formats(), o.Format) {
		return Usage("%q is not an output format; use %s", o.Format, strings.Join(Formats(), ", "))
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
	if o.Template == "" && o.Format == "table" {
		return rows(w, tableOf(o, columns, items...), Interactive(w))
	}
	values := make([]any, len(items))
	for i := range items {
		values[i] = items[i]
	}
	return listValues(w, o, values)
}

// listValues is the part of List that is not compiled for each type of item.
func listValues(w io.Writer, o Output, items []any) error {
	switch {
	case o.Template != "":
		return executeList(w, o, items)
	case o.Format == "yaml" && len(items) > 0:
		return listYAML(w, items)
	}
	return o.encode(w, pageOf(items...))
}

// listPage is a list as the HTTP interface has it.
type listPage[T any] struct {
	Items []T    `json:"items"`
	Next  string `json:"next"`
}

func pageOf[T any](items ...T) listPage[T] {
	if items == nil {
		items = []T{}
	}
	return listPage[T]{Items: items}
}

// listYAML writes one item at a time, because the YAML library needs a hundred times the size of
// its output in memory. Each item is encoded as a page of its own, which indents it correctly.
func listYAML(w io.Writer, items []any) error {
	const head, tail = "items:\n", "next: \"\"\n"
	out := bufio.NewWriter(w)
	out.WriteString(head)
	for _, item := range items {
		text, err := Output{Format: "yaml"}.marshal(pageOf(item))
		if err != nil {
			return err
		}
		if _, err := out.WriteString(strings.TrimSuffix(strings.TrimPrefix(text, head), tail)); err != nil {
			return err
		}
	}
	out.WriteString(tail)
	return out.Flush()
}

// Show writes one item, as a table one field a line.
func Show[T any](w io.Writer, o Output, item T, columns []Column[T]) error {
	switch {
	case o.Template != "":
		return execute(w, o, item)
	case o.Format != "table":
		return o.encode(w, item)
	}
	return fields(w, tableOf(o, columns, item))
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
	return fields(w, tableOf(o, columns, items...))
}

func (o Output) encode(w io.Writer, value any) error {
	text, err := o.marshal(value)
	if err == nil {
		_, err = io.WriteString(w, text)
	}
	return err
}

// marshal returns a value as JSON or YAML.
func (o Output) marshal(value any) (string, error) {
	var data strings.Builder
	encoder := json.NewEncoder(&data)
	encoder.SetEscapeHTML(false) // & stays readable
	encoder.SetIndent("", "  ")
	if err := encoder.Encode(value); err != nil {
		return "", fmt.Errorf("write the result: %w", err)
	}
	if o.Format != "yaml" {
		return Escape(data.String()), nil
	}
	text, err := yamlfile.FromJSON([]byte(data.String()))
	if err != nil {
		return "", fmt.Errorf("write the result: %w", err)
	}
	return string(text), nil
}
