package tree_test

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/token"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// This file turns the Go types of a file format into tables of keys. It reads their source.
//
// A key's description is its field's doc tag, which OpenAPI and the OpenTofu provider show too, or
// else the first paragraph of the field's comment. A last clause "; VALUE by default",
// "; by default VALUE" or "; required …" goes into the column of defaults. As in OpenAPI, a field
// with a doc tag is also required unless it is omitted when empty.

// scalars are the words for basic types, and for types that parse their own text.
var scalars = map[string]string{
	"string": "string", "bool": "boolean", "int": "integer", "int64": "integer", "float64": "number",
	"cluster.CPU":              "number",
	"cluster.Duration":         "duration",
	"cluster.Limit":            "integer or `unlimited`",
	"cluster/config.grace":     "duration",
	"cluster/config.portRange": "port or range",
	"cluster/config.rulePorts": "port or range",
}

// unwritten are the keys that only programs set.
var unwritten = []string{"one_off"}

var defaultClause = regexp.MustCompile(`^(.*); (?:(required[^;]*)|by default ([^;]*)|([^;]*) by default)$`)

// part is a section of a page, with the keys of a type such as cluster/config.Cluster.
type part struct{ heading, typ, introduction string }

// expression is a type as a package writes it.
type expression struct {
	ast.Expr
	directory string
}

// fileKey is a field that a file can set.
type fileKey struct {
	name  string
	field *ast.Field
	tag   reflect.StructTag
	typ   expression
}

// keyTables writes the sections of one page.
type keyTables struct {
	t        *testing.T
	types    map[string]map[string]ast.Expr // by directory and name
	headings map[string]string              // of the types that have a section
	listed   map[*ast.Field]bool
}

// keySections returns a section for each part, and a subsection for each other mapping in it.
func keySections(t *testing.T, parts ...part) (text string) {
	k := keyTables{t, map[string]map[string]ast.Expr{}, map[string]string{}, map[*ast.Field]bool{}}
	for _, p := range parts {
		k.headings[p.typ] = p.heading
	}
	for _, p := range parts {
		text += "\n## " + p.heading + "\n\n" + p.introduction + "\n" + k.table(p.typ, "")
	}
	return text
}

// table returns the table of a struct's keys, followed by the subsections that it links to.
func (k keyTables) table(typ, prefix string) string {
	table, subsections := "\n| key | type | default | meaning |\n|---|---|---|---|\n", ""
	for _, key := range k.unlisted(typ) {
		k.listed[key.field] = true
		name := prefix + key.name
		kind, nested := k.kind(key.typ)
		if nested != "" && k.headings[nested] == "" && len(k.unlisted(nested)) > 0 {
			k.headings[nested] = "`" + name + "`"
			subsections += "\n### `" + name + "`\n" + k.table(nested, name+".")
		}
		meaning, value := key.describe()
		if meaning == "" {
			k.t.Errorf("%s: the key %s has no description: give its field a comment", typ, name)
		}
		if value == "" && kind == "boolean" {
			value = "`false`"
		}
		if heading := k.headings[nested]; heading != "" {
			kind = "[" + kind + "](#" + strings.NewReplacer(" ", "-", "`", "", ".", "").Replace(strings.ToLower(heading)) + ")"
		}
		table += fmt.Sprintf("| `%s` | %s | %s | %s |\n", name, kind, cell(value), cell(meaning))
	}
	return table + subsections
}

// describe splits a key's description into its meaning and its default.
func (key fileKey) describe() (meaning, value string) {
	meaning, tagged := key.tag.Lookup("doc")
	if !tagged {
		paragraph, _, _ := strings.Cut(cmp.Or(key.field.Doc, key.field.Comment).Text(), "\n\n")
		meaning = strings.Join(strings.Fields(paragraph), " ")
	}
	if tagged && !strings.Contains(key.tag.Get("json"), ",omit") {
		return meaning, "required"
	}
	clause := defaultClause.FindStringSubmatch(meaning)
	if clause == nil {
		return meaning, ""
	}
	value = strings.Join(clause[2:], "")
	if literal := !strings.ContainsAny(value, " `") && !slices.Contains([]string{"required", "none", "all"}, value); literal {
		value = "`" + value + "`"
	}
	return clause[1], value
}

// unlisted returns the keys of a struct that the page does not have yet.
func (k keyTables) unlisted(typ string) []fileKey {
	return slices.DeleteFunc(k.keys(typ), func(key fileKey) bool { return k.listed[key.field] })
}

// keys returns the keys of a struct, as yamlfile reads them. A field replaces an embedded one.
func (k keyTables) keys(typ string) (keys []fileKey) {
	declared := k.lookUp(typ)
	for _, field := range declared.Expr.(*ast.StructType).Fields.List {
		key := fileKey{field: field, typ: expression{field.Type, declared.directory}}
		if field.Tag != nil {
			tag, _ := strconv.Unquote(field.Tag.Value) // it has been parsed
			key.tag = reflect.StructTag(tag)
		}
		key.name, _, _ = strings.Cut(cmp.Or(key.tag.Get("yaml"), key.tag.Get("json")), ",")
		switch at := slices.IndexFunc(keys, func(other fileKey) bool { return other.name == key.name }); {
		case field.Names == nil:
			keys = append(keys, k.keys(key.typ.name())...)
		case key.name == "", key.name == "-", slices.Contains(unwritten, key.name), key.typ.name() == "yamlfile.Ignored":
		case at >= 0:
			keys[at] = key
		default:
			keys = append(keys, key)
		}
	}
	return keys
}

// kind describes a type for the reference, and returns the name of the struct that it refers to.
func (k keyTables) kind(e expression) (words, nested string) {
	collection := func(noun string, element ast.Expr) (string, string) {
		words, nested := k.kind(expression{element, e.directory})
		first, rest, _ := strings.Cut(words, " ")
		return strings.TrimSpace(noun + " of " + first + "s " + rest), nested
	}
	switch typ := e.Expr.(type) {
	case *ast.StarExpr:
		return k.kind(expression{typ.X, e.directory})
	case *ast.ArrayType:
		return collection("list", typ.Elt)
	case *ast.MapType:
		return collection("map", typ.Value)
	}
	if words, known := scalars[e.name()]; known {
		return words, ""
	}
	declared := k.lookUp(e.name())
	if _, is := declared.Expr.(*ast.StructType); is {
		return "mapping", e.name()
	}
	return k.kind(declared)
}

// name returns DIRECTORY.NAME for a named type. Formats import only packages at the tree's top,
// whose names are their directories.
func (e expression) name() string {
	switch typ := e.Expr.(type) {
	case *ast.SelectorExpr:
		return fmt.Sprint(typ.X, ".", typ.Sel)
	case *ast.Ident:
		if scalars[typ.Name] != "" {
			return typ.Name
		}
		return e.directory + "." + typ.Name
	}
	return ""
}

// lookUp returns the definition of a named type.
func (k keyTables) lookUp(typ string) expression {
	directory, name, _ := strings.Cut(typ, ".")
	if k.types[directory] == nil {
		k.types[directory] = map[string]ast.Expr{}
		for _, file := range parsePackage(k.t, token.NewFileSet(), directory) {
			ast.Inspect(file, func(node ast.Node) bool {
				if spec, is := node.(*ast.TypeSpec); is {
					k.types[directory][spec.Name.Name] = spec.Type
				}
				_, function := node.(*ast.FuncDecl)
				return !function
			})
		}
	}
	if k.types[directory][name] == nil {
		k.t.Fatalf("the type %q is not declared in the tree: add a word for it to scalars", typ)
	}
	return expression{k.types[directory][name], directory}
}
