package workload

import (
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"text/template"
	"text/template/parse"

	"github.com/ciaocloud/ciao/ccloudvm"
)

// A cloud-config is full of braces that are not ours: formats of docker, Jinja, GitHub's workflows.
// Only an expression that names something of ours is executed; all others reach the guest as they
// are written.

// dialect is how a cloud-config marks what is ours.
type dialect struct {
	left     string // the delimiter; the right one is }}
	shielded bool   // what is an argument of --format belongs to that program, whatever it names
}

// The original format has {{ … }}. Files that say `version: 1`, plain cloud-configs and Jinja
// templates have ${{ … }}.
var (
	original = dialect{left: "{{", shielded: true}
	marked   = dialect{left: "${{"}
)

// action is one expression in delimiters.
type action struct {
	begin, end int    // in the text
	inside     string // without the delimiters and the marks that trim blanks
}

// foreign finds the expressions of a document that are not ours.
type foreign struct {
	dialect   dialect
	text      string
	fields    map[string]bool // of the workspace
	inner     map[string]bool // and of what a block may be about
	functions template.FuncMap
	variables string // declares all variables, so that an expression can be looked at alone
	templates map[string]bool
	blocks    []block // those that are open
}

// block is an if, a range and so on.
type block struct {
	ours  bool
	about bool // the dot means something else inside
}

// protect returns the document with everything quoted that is not ours, and the expressions that
// look as if they were meant to be.
func protect(doc document, functions template.FuncMap) (document, Problems) {
	d := doc.dialect
	f := &foreign{
		dialect: d, text: doc.text, functions: functions, templates: map[string]bool{},
		fields: fieldsOf(reflect.TypeFor[Workspace]()),
		inner:  fieldsOf(reflect.TypeFor[Workspace](), reflect.TypeFor[Mount](), reflect.TypeFor[ccloudvm.Mount]()),
	}
	actions := f.actions()
	f.declarations(actions)
	var b strings.Builder
	var warnings Problems
	at := 0
	for _, a := range actions {
		b.WriteString(f.text[at:a.begin])
		at = a.end
		mine, warn := f.judge(a)
		if mine {
			b.WriteString(f.text[a.begin:a.end])
			continue
		}
		// A string constant that the template prints. No line is added, and none taken away.
		b.WriteString(strings.ReplaceAll(f.text[a.begin:a.end], d.left, d.left+"\""+d.left+"\"}}"))
		if warn {
			line := doc.line + strings.Count(f.text[:a.begin], "\n")
			warnings.add(Position{File: doc.file, Line: line}, "", "%s is not a ccloudvm expression and reaches the guest unchanged", f.text[a.begin:a.end])
		}
	}
	b.WriteString(f.text[at:])
	doc.text = b.String()
	return doc, warnings
}

// fieldsOf are the fields and methods of some types.
func fieldsOf(types ...reflect.Type) map[string]bool {
	names := map[string]bool{}
	for _, t := range types {
		for i := range t.NumField() {
			names[t.Field(i).Name] = true
		}
		for i := range t.NumMethod() {
			names[t.Method(i).Name] = true
		}
	}
	return names
}

// builtins are the functions that every template has (text/template), and its constants.
var builtins = strings.Fields("and call html index slice js len not or print printf println urlquery eq ge gt le lt ne true false nil")

// actions finds the expressions. One that is not closed is none.
func (f *foreign) actions() []action {
	var all []action
	for at := 0; ; {
		begin := strings.Index(f.text[at:], f.dialect.left)
		if begin < 0 {
			return all
		}
		begin += at
		inside := begin + len(f.dialect.left)
		length := closing(f.text[inside:])
		if length < 0 || opens(f.text[inside:inside+length], f.dialect.left) {
			// Nothing of ours, and the template must not see it: it ends before the next delimiter
			// begins.
			all = append(all, action{begin: begin, end: inside})
			at = inside
			continue
		}
		text := f.text[inside : inside+length]
		if rest, trimmed := strings.CutPrefix(text, "-"); trimmed && strings.TrimLeft(rest, " \t\r\n") != rest {
			text = rest
		}
		if rest, trimmed := strings.CutSuffix(text, "-"); trimmed && strings.TrimRight(rest, " \t\r\n") != rest {
			text = rest
		}
		at = inside + length + len("}}")
		all = append(all, action{begin, at, strings.TrimSpace(text)})
	}
}

// closing is where an expression ends, looking over texts in quotes; -1 when it does not end on its
// line. Comments may be longer.
func closing(text string) int {
	if comment := strings.TrimLeft(strings.TrimPrefix(text, "-"), " \t\r\n"); strings.HasPrefix(comment, "/*") {
		if end := strings.Index(text, "*/"); end >= 0 {
			if more := strings.Index(text[end:], "}}"); more >= 0 {
				return end + more
			}
		}
		return -1
	}
	plain := strings.Index(text, "}}")
	quote := byte(0)
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case quote != 0 && c == '\\' && quote == '"':
			i++
		case quote != 0 && c == quote:
			quote = 0
		case quote != 0 && c == '\n' && quote == '"':
			return plain // that was no quote
		case quote != 0:
		case c == '"' || c == '`':
			quote = c
		case strings.HasPrefix(text[i:], "}}"):
			return i
		}
	}
	return plain
}

// opens tells whether another expression begins in a text, outside of quotes.
func opens(text, left string) bool {
	before, _, found := strings.Cut(text, left)
	return found && strings.Count(before, `"`)%2 == 0 && strings.Count(before, "`")%2 == 0
}

var (
	declaration = regexp.MustCompile(`(\$\w+)\s*(?:,\s*(\$\w+)\s*)?:=`)
	definition  = regexp.MustCompile(`^(?:define|block)\s+"([^"]*)"`)
	// opening begins a block, going on is a part of one.
	opening = regexp.MustCompile(`^(if|range|with|block|define)\b`)
	goingOn = regexp.MustCompile(`^(else|end|break|continue)\b`)
	// escaped are braces for the guest in the way of templates: {{"{{"}}.
	escaped = regexp.MustCompile("^(?:\"[{}]+\"|`[{}]+`)$")
	// format is a line up to the value of an option that takes a template for the program's own
	// output.
	format = regexp.MustCompile(`(?:--format|--template|go-template|` +
		`\b(?:(?:docker|podman|nerdctl)\b[^|;&]*\b(?:inspect|info|version)|(?:go|ciao|ccloudvm)\b[^|;&]*\b(?:list|ls|show|status|instances|workloads))\b[^|;&]*\s-f)` +
		`["']?[\s=,]+(?:\\*["'][^"']*|\S*)$`)
)

// declarations notes the variables and templates of the document, which an expression may use.
func (f *foreign) declarations(actions []action) {
	names := map[string]bool{}
	for _, a := range actions {
		for _, found := range declaration.FindAllStringSubmatch(a.inside, -1) {
			names[found[1]] = true
			if found[2] != "" {
				names[found[2]] = true
			}
		}
		if found := definition.FindStringSubmatch(a.inside); found != nil {
			f.templates[found[1]] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		f.variables += "{{" + name + " := 0}}"
	}
}

// judge tells whether an expression is ours, and if not, whether the user may have thought so.
// Blocks are taken whole.
func (f *foreign) judge(a action) (mine, warn bool) {
	within := len(f.blocks) == 0 || f.blocks[len(f.blocks)-1].ours
	word := opening.FindString(a.inside)
	switch {
	case goingOn.MatchString(a.inside):
		mine = within && len(f.blocks) > 0
		if strings.HasPrefix(a.inside, "end") && len(f.blocks) > 0 {
			f.blocks = f.blocks[:len(f.blocks)-1]
		}
		return mine, false
	case !within:
	case escaped.MatchString(a.inside):
		mine = true
	case f.dialect.shielded && f.isFormat(a):
	default:
		mine = f.isOurs(a.inside, word)
		warn = !mine && a.inside != ""
	}
	if word != "" {
		f.blocks = append(f.blocks, block{ours: mine, about: word != "if"})
	}
	return mine, warn
}

// isFormat tells whether the expression stands in the value of an option that takes one.
func (f *foreign) isFormat(a action) bool {
	line := f.text[strings.LastIndexByte(f.text[:a.begin], '\n')+1 : a.begin]
	return format.MatchString(line)
}

// isOurs tells whether everything that an expression names is known.
func (f *foreign) isOurs(text, word string) bool {
	if strings.HasPrefix(text, "/*") || word == "define" {
		return true
	}
	source := f.variables + "{{" + text + "}}"
	if word != "" {
		source += "{{end}}"
	}
	tree := parse.New("")
	tree.Mode = parse.SkipFuncCheck
	if _, err := tree.Parse(source, "", "", map[string]*parse.Tree{}); err != nil || tree.Root == nil || len(tree.Root.Nodes) == 0 {
		return false
	}
	last := tree.Root.Nodes[len(tree.Root.Nodes)-1]
	if printed, ok := last.(*parse.ActionNode); ok && !f.inside() && !f.printable(printed.Pipe) {
		return false
	}
	return f.names(last)
}

// inside tells whether the dot may mean something else than the workspace.
func (f *foreign) inside() bool {
	return slices.ContainsFunc(f.blocks, func(b block) bool { return b.about })
}

// printable refuses what would print a list or the whole workspace: nobody wants that in a
// cloud-config, but docker has a .Mounts, too.
func (f *foreign) printable(pipe *parse.PipeNode) bool {
	if len(pipe.Decl) > 0 || len(pipe.Cmds) != 1 || len(pipe.Cmds[0].Args) != 1 {
		return true
	}
	switch n := pipe.Cmds[0].Args[0].(type) {
	case *parse.DotNode:
		return false
	case *parse.FieldNode:
		field, ok := reflect.TypeFor[Workspace]().FieldByName(n.Ident[0])
		return ok && len(n.Ident) == 1 && field.Type.Kind() != reflect.Slice
	}
	return true
}

// takesDot tells whether a function that is not ours is given the whole workspace, which none of
// them can do anything with.
func takesDot(command *parse.CommandNode) bool {
	function, ok := command.Args[0].(*parse.IdentifierNode)
	return ok && slices.Contains(builtins, function.Ident) &&
		slices.ContainsFunc(command.Args, func(argument parse.Node) bool { return argument.Type() == parse.NodeDot })
}

// names tells whether all names in a part of an expression are known.
func (f *foreign) names(node parse.Node) bool {
	switch n := node.(type) {
	case *parse.ActionNode:
		return f.names(n.Pipe)
	case *parse.IfNode:
		return f.names(n.Pipe)
	case *parse.RangeNode:
		return f.names(n.Pipe)
	case *parse.WithNode:
		return f.names(n.Pipe)
	case *parse.TemplateNode:
		return f.templates[n.Name] && (n.Pipe == nil || f.names(n.Pipe))
	case *parse.PipeNode:
		for _, command := range n.Cmds {
			if !f.inside() && takesDot(command) {
				return false
			}
			for _, argument := range command.Args {
				if !f.names(argument) {
					return false
				}
			}
		}
	case *parse.FieldNode:
		return f.fields[n.Ident[0]] || f.inside() && f.inner[n.Ident[0]]
	case *parse.VariableNode:
		return n.Ident[0] != "$" || len(n.Ident) == 1 || f.fields[n.Ident[1]]
	case *parse.IdentifierNode:
		return f.functions[n.Ident] != nil || slices.Contains(builtins, n.Ident)
	case *parse.ChainNode:
		return f.names(n.Node)
	}
	return true
}
