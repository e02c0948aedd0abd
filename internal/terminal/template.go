package terminal

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"text/template"
	"text/template/parse"
)

func (o Output) parse() (*template.Template, error) {
	parsed, err := template.New("-f").Option("missingkey=error").Funcs(template.FuncMap{"json": toJSON, "join": join, escaper: escapeValue}).Parse(unescaped(o.Template))
	if err != nil {
		return nil, Usage("invalid template: %w", err)
	}
	for _, t := range parsed.Templates() {
		escapeActions(t.Root)
	}
	return parsed, nil
}

const escaper = "_escape"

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
var escapes = regexp.MustCompile(`(?s)\{\{.*?\}\}|\\[tn]`)

// unescaped has tabs and line ends for \t and \n between the actions, as docker's --format has.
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

// execute applies the template to each item as the HTTP interface shows it, so that the names are
// the documented ones.
func execute[T any](w io.Writer, o Output, items ...T) error {
	parsed, err := o.parse()
	if err != nil {
		return err
	}
	for _, item := range items {
		fields, err := fieldsOf(item)
		if err != nil {
			return fmt.Errorf("write the result: %w", err)
		}
		var line strings.Builder
		if err := parsed.Execute(&line, fields); err != nil {
			_, problem, _ := strings.Cut(err.Error(), `executing "-f" `)
			return Usage("the template does not match the result: %s; the fields are %s", problem, strings.Join(slices.Sorted(maps.Keys(fields)), " "))
		}
		if _, err := fmt.Fprintln(w, line.String()); err != nil {
			return err
		}
	}
	return nil
}

// fieldsOf is an item, a struct, as its JSON. Fields that JSON leaves out when they are empty are
// there and nil, so that a template need not know which have a value now, and a misspelt one is an
// error all the same.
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
