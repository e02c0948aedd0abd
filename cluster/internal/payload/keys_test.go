package payload

import (
	"cmp"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/require"
)

const ledger = "testdata/keys.txt"

// TestKeysKeepTheirMeaning holds every key on the wire to the ledger, which says how to add one.
func TestKeysKeepTheirMeaning(t *testing.T) {
	text, err := os.ReadFile(ledger)
	require.NoError(t, err)
	present, listed := wireKeys(t), map[string]bool{}
	for line := range strings.Lines(string(text)) {
		words := strings.Fields(line)
		if len(words) == 0 || words[0] == "#" {
			continue
		}
		if len(words) != 4 {
			t.Fatalf("%s: %q has not four words", ledger, line)
		}
		key, field, status := words[0], words[1]+" "+words[2], words[3]
		now, used := present[key]
		switch {
		case listed[key], used && (status == "retired" || now != field):
			t.Errorf("%s is %s, and other versions read it as %s: take a new key", key, now, field)
		case !used && status != "retired":
			t.Errorf("%s is gone: if the last release can do without it, mark it as retired in %s", key, ledger)
		case !slices.Contains(append(cluster.Features(), "first", "optional", "retired"), cluster.Feature(status)):
			t.Errorf("%s needs %q, which is not among cluster.Features", key, status)
		}
		listed[key] = true
	}
	for key, field := range present {
		if !listed[key] {
			t.Errorf("older versions skip this key; say in %s whether they may: %s %s", ledger, key, field)
		}
	}
}

// wireKeys maps TYPE.KEY to the name and type of its field, for all bodies and what they contain of
// package cluster. It reads the sources, so that no new body is overlooked.
func wireKeys(t *testing.T) map[string]string {
	keys, shared := map[string]string{}, structs(t, "../..")
	var add func(name string, s *ast.StructType, inCluster bool)
	add = func(name string, s *ast.StructType, inCluster bool) {
		for _, field := range s.Fields.List {
			var tag reflect.StructTag
			if field.Tag != nil {
				tag = reflect.StructTag(strings.Trim(field.Tag.Value, "`"))
			}
			key, _, _ := strings.Cut(cmp.Or(tag.Get("cbor"), tag.Get("json")), ",")
			if key == "-" { // not encoded
				continue
			}
			kind := types.ExprString(field.Type)
			for _, id := range field.Names {
				at := name + "." + cmp.Or(key, id.Name)
				if keys[at] != "" {
					t.Errorf("two fields have the key %s", at)
				}
				keys[at] = id.Name + " " + kind
			}
			element, qualified := strings.CutPrefix(kind[strings.LastIndexAny(kind, "]*")+1:], "cluster.")
			if inner := shared[element]; inner != nil && (qualified || inCluster) {
				delete(shared, element)
				add("cluster."+element, inner, true)
			}
		}
	}
	for name, s := range structs(t, ".") {
		add(name, s, false)
	}
	return keys
}

// structs are the exported ones of the package in a directory.
func structs(t *testing.T, directory string) map[string]*ast.StructType {
	names, err := filepath.Glob(directory + "/*.go")
	require.NoError(t, err)
	found := map[string]*ast.StructType{}
	for _, name := range names {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		require.NoError(t, err)
		for node := range ast.Preorder(file) {
			if spec, ok := node.(*ast.TypeSpec); ok && spec.Name.IsExported() {
				if s, ok := spec.Type.(*ast.StructType); ok {
					found[spec.Name.Name] = s
				}
			}
		}
	}
	return found
}
