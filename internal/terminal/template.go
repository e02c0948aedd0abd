package terminal

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"strings"
	"text/template"
	"text/template/parse"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

func (o Output) parse() (*template.Template, error) {
	functions := template.FuncMap{"json": toJSON, "tojson": toJSON, "join": join, escaper: escapeValue, getter: o.field}
	parsed, err := template.New("-f").Option("missingkey=error").Funcs(functions).Parse(unescaped(o.Template))
	if err != nil && undefinedFunction.MatchString(err.Error()) {
		return nil, Usage("invalid template: %w; besides Go's own there are json, tojson and join; for a table, omit -f", err)
	}
	if err != nil {
		return nil, Usage("invalid template: %w", err)
	}
	for _, t := range parsed.Templates() {
		resolveFields(t.Root)
		escapeActions(t.Root)
	}
	return parsed, nil
}

const escaper = "_escape"

var undefinedFunction = lazyregexp.New(`function ".*" not defined`)

// escapeActions pipes what each action prints through escapeValue. The template's own text and
// string constants stay as they are, so that it can have colours.
func escapeActions(list *parse.ListNode) {
	if list == nil {
		return
	}
	for _, node := range list.Nodes {
		var branch parse.BranchNode
		switch n := node.(type) {
		case *parse.IfNode:
			branch = n.BranchNode
		case *parse.RangeNode:
			branch = n.BranchNode
		case *parse.WithNode:
			branch = n.BranchNode
		case *parse.ActionNode:
			last := n.Pipe.Cmds[len(n.Pipe.Cmds)-1]
			if len(n.Pipe.Decl) == 0 && last.Args[0].Type() != parse.NodeString {
				n.Pipe.Cmds = append(n.Pipe.Cmds, &parse.CommandNode{NodeType: parse.NodeCommand, Args: []parse.Node{parse.NewIdentifier(escaper)}})
			}
		}
		escapeActions(branch.List)
		escapeActions(branch.ElseList)
	}
}

func escapeValue(value any) any {
	if value == nil {
		return nil // prints as <no value>
	}
	return Escape(fmt.Sprint(value))
}

// escapes finds \t and \n, and the actions, whose strings have escapes of their own.
var escapes = lazyregexp.New(`(?s)\{\{.*?\}\}|\\[tn]`)

// unescaped turns \t and \n between actions into tabs and newlines, as docker's --format does.
func unescaped(text string) string {
	return escapes.ReplaceAllStringFunc(text, func(found string) string {
		return cmp.Or(map[string]string{`\t`: "\t", `\n`: "\n"}[found], found)
	})
}

func toJSON(value any) (string, error) {
	data, err := json.Marshal(value)
	return string(data), err
}

func join(separator string, values []any) string {
	texts := make([]string, len(values))
	for i, value := range values {
		texts[i] = fmt.Sprint(value)
	}
	return strings.Join(texts, separator)
}

// execute applies the template to each item's JSON, so that the field names are the API's.
func execute(w io.Writer, o Output, items ...any) error {
	parsed, err := o.parse()
	if err != nil {
		return err
	}
	for _, item := range items {
		fields, err := fieldsOf(item)
		if err != nil {
			return fmt.Errorf("write the result: %w", err)
		}
		line, err := render(parsed, fields, fields)
		if err != nil {
			return err
		}
		if _, err := fmt.Fprintln(w, line); err != nil {
			return err
		}
	}
	return nil
}

const countingNote = "note: the template is applied to each item, so `len .` counts its fields; to count the items, use -f x | wc -l"

// executeList applies a template to each item, or once to all if it is written for a list.
func executeList(w io.Writer, o Output, items []any) error {
	parsed, err := o.parse()
	if err != nil {
		return err
	}
	// tojson exists only for Intel's templates. Any other template may be meant for items, as
	// `len .` and `range .` work on a map too, so it gets the list only if no item accepts it.
	intel := callsToJSON(parsed)
	eachItem := func() error {
		if o.notes != nil && takesLength(parsed.Root) {
			fmt.Fprintln(o.notes, countingNote)
		}
		return execute(w, o, items...)
	}
	if !takesList(parsed.Root) || !intel && len(items) == 0 {
		return eachItem()
	}
	var fields map[string]any
	list := make([]any, len(items))
	for i, item := range items {
		if fields, err = fieldsOf(item); err != nil {
			return fmt.Errorf("write the result: %w", err)
		}
		if !intel && parsed.Execute(io.Discard, fields) == nil {
			return eachItem()
		}
		list[i] = fields
	}
	text, err := render(parsed, list, fields)
	if err == nil && text != "" {
		_, err = fmt.Fprintln(w, strings.TrimSuffix(text, "\n"))
	}
	return err
}

// render executes a template. Its error lists the fields of an item.
func render(parsed *template.Template, data any, fields map[string]any) (string, error) {
	var text strings.Builder
	err := parsed.Execute(&text, data)
	if err == nil {
		return text.String(), nil
	}
	_, problem, _ := strings.Cut(err.Error(), `executing "-f" `)
	if missing, ok := errors.AsType[noField](err); ok {
		problem = missing.Error()
	}
	return "", Usage("the template does not match the result: %s; the fields are %s", problem, strings.Join(slices.Sorted(maps.Keys(fields)), " "))
}

// fieldsOf returns a struct's JSON as a map. Fields that JSON omits are nil, so that only a
// misspelt field is an error.
func fieldsOf(item any) (map[string]any, error) {
	data, err := json.Marshal(item)
	if err != nil {
		return nil, err
	}
	fields := make(map[string]any)
	for _, field := range reflect.VisibleFields(reflect.TypeOf(item)) {
		if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); name != "" && name != "-" {
			fields[name] = nil
		}
	}
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber() // whole numbers stay whole
	return fields, decoder.Decode(&fields)
}
