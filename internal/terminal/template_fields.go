package terminal

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"text/template"
	"text/template/parse"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// Templates may name fields as Go structs do (.ID for .id), and may take a whole list, as those of
// Intel's ciao do. The data stays the API's JSON, so the syntax tree is rewritten instead.

const getter = "_field"

// noField is the error for a field that an item does not have.
type noField string

func (f noField) Error() string { return fmt.Sprintf("there is no field %q", string(f)) }

// field follows a path of names. Each is looked up as written, then without regard to letter case
// and underscores, and then as an alias.
func (o Output) field(value any, path ...string) (any, error) {
	for _, name := range path {
		fields, _ := value.(map[string]any)
		var found bool
		if value, found = fields[name]; found {
			continue
		}
		keys := slices.Sorted(maps.Keys(fields))
		if i := slices.IndexFunc(keys, func(key string) bool { return strings.EqualFold(strings.ReplaceAll(key, "_", ""), name) }); i >= 0 {
			value = fields[keys[i]]
			continue
		}
		outer, inner, nested := strings.Cut(o.Aliases[name], ".")
		if value, found = fields[outer]; !found {
			return nil, noField(name)
		}
		if nested {
			fields, _ = value.(map[string]any)
			if value = fields[inner]; value == nil {
				value = "" // the other system's field was always there
			}
		}
	}
	return value, nil
}

// resolveFields replaces each field that has a capital letter by a call of [Output.field].
func resolveFields(root *parse.ListNode) {
	eachCommand(root, func(command *parse.CommandNode) {
		for i, argument := range command.Args {
			var from parse.Node
			var path []string
			switch n := argument.(type) {
			case *parse.FieldNode:
				from, path = &parse.DotNode{NodeType: parse.NodeDot}, n.Ident
			case *parse.VariableNode:
				from, path = &parse.VariableNode{NodeType: parse.NodeVariable, Ident: n.Ident[:1]}, n.Ident[1:]
			case *parse.ChainNode:
				from, path = n.Node, n.Field
			}
			var method []string
			if last := len(path) - 1; last >= 0 && slices.Contains(numberMethods, path[last]) {
				path, method = path[:last], path[last:]
			}
			if !slices.ContainsFunc(path, func(name string) bool { return name != strings.ToLower(name) }) {
				continue
			}
			call := &parse.CommandNode{NodeType: parse.NodeCommand, Args: []parse.Node{parse.NewIdentifier(getter), from}}
			for _, name := range path {
				call.Args = append(call.Args, &parse.StringNode{NodeType: parse.NodeString, Quoted: strconv.Quote(name), Text: name})
			}
			command.Args[i] = &parse.PipeNode{NodeType: parse.NodePipe, Cmds: []*parse.CommandNode{call}}
			if method != nil {
				command.Args[i] = &parse.ChainNode{NodeType: parse.NodeChain, Node: command.Args[i], Field: method}
			}
		}
	})
}

// numberMethods are those of json.Number, as in .vcpus.Float64.
var numberMethods = []string{"Int64", "Float64", "String"}

// eachCommand visits the commands of a tree, inner ones first.
func eachCommand(node parse.Node, visit func(*parse.CommandNode)) {
	var children []parse.Node
	switch n := node.(type) {
	case *parse.ListNode:
		if n != nil {
			children = n.Nodes
		}
	case *parse.ActionNode:
		children = []parse.Node{n.Pipe}
	case *parse.IfNode:
		children = []parse.Node{n.Pipe, n.List, n.ElseList}
	case *parse.RangeNode:
		children = []parse.Node{n.Pipe, n.List, n.ElseList}
	case *parse.WithNode:
		children = []parse.Node{n.Pipe, n.List, n.ElseList}
	case *parse.ChainNode:
		children = []parse.Node{n.Node}
	case *parse.PipeNode:
		for _, command := range n.Cmds {
			children = append(children, command)
		}
	case *parse.CommandNode:
		defer visit(n)
		children = n.Args
	}
	for _, child := range children {
		eachCommand(child, visit)
	}
}

// callsToJSON reports whether a template uses the function tojson.
func callsToJSON(t *template.Template) (calls bool) {
	eachCommand(t.Root, func(command *parse.CommandNode) {
		name, ok := command.Args[0].(*parse.IdentifierNode)
		calls = calls || ok && name.Ident == "tojson"
	})
	return calls
}

// takesList reports whether a template may treat its data as a list: it has `tojson .`, `len .` or
// `index . NUMBER`, or uses fields inside `range .`.
func takesList(root *parse.ListNode) (list bool) {
	onList := func(command *parse.CommandNode) {
		if args := command.Args; len(args) > 1 && args[1].Type() == parse.NodeDot {
			name := args[0].String()
			list = list || name == "tojson" || name == "len" || name == "index" && len(args) > 2 && args[2].Type() == parse.NodeNumber
		}
	}
	for _, node := range root.Nodes {
		switch n := node.(type) {
		case *parse.ActionNode:
			eachCommand(n.Pipe, onList)
		case *parse.IfNode:
			eachCommand(n.Pipe, onList)
			list = list || takesList(n.List)
		case *parse.WithNode:
			eachCommand(n.Pipe, onList)
		case *parse.RangeNode:
			list = list || n.Pipe.Cmds[0].String() == "." && usesFields(n.List)
		}
	}
	return list
}

// takesLength reports whether a template has `len .` or `. | len` where the dot is its data.
func takesLength(root *parse.ListNode) bool {
	return root != nil && slices.ContainsFunc(root.Nodes, func(node parse.Node) bool {
		switch n := node.(type) {
		case *parse.ActionNode:
			return lengthOfDot.MatchString(n.Pipe.String())
		case *parse.IfNode:
			return lengthOfDot.MatchString(n.Pipe.String()) || takesLength(n.List) || takesLength(n.ElseList)
		}
		return false
	})
}

var lengthOfDot = lazyregexp.New(`\blen \.($|[ )])|(^|[ (])\. \| len\b`)

func usesFields(body *parse.ListNode) (uses bool) {
	eachCommand(body, func(command *parse.CommandNode) {
		for _, argument := range command.Args {
			switch n := argument.(type) {
			case *parse.FieldNode:
				uses = true
			case *parse.VariableNode:
				uses = uses || len(n.Ident) > 1 && n.Ident[0] != "$"
			case *parse.IdentifierNode:
				uses = uses || n.Ident == getter || n.Ident == "tojson"
			}
		}
	})
	return uses
}
