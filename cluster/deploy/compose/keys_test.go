package compose

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/schema"
)

var update = flag.Bool("update", false, "rewrite the tables of docs/use/compose-keys.md")

// TestEveryKeyOfTheSchemaHasAVerdict fails when a new compose-go brings a key that has no rule, and
// for a rule about a key that the schema lacks.
func TestEveryKeyOfTheSchemaHasAVerdict(t *testing.T) {
	var root map[string]any
	if err := json.Unmarshal([]byte(schema.Schema), &root); err != nil {
		t.Fatal(err)
	}
	seen := map[string]bool{}
	var walk func(node map[string]any, parent string)
	walk = func(node map[string]any, parent string) {
		if ref, ok := node["$ref"].(string); ok {
			target := root
			for _, name := range strings.Split(ref, "/")[1:] {
				target = section(target, name)
			}
			walk(target, parent)
		}
		for _, combination := range []string{"oneOf", "anyOf", "allOf"} {
			choices, _ := node[combination].([]any)
			for _, choice := range choices {
				walk(choice.(map[string]any), parent)
			}
		}
		if items := section(node, "items"); items != nil {
			walk(items, parent)
		}
		for pattern := range section(node, "patternProperties") {
			walk(section(section(node, "patternProperties"), pattern), parent+".*")
		}
		for name := range section(node, "properties") {
			seen[join(parent, name)] = true
			if r, known := ruleIndex()[parent][name]; !known {
				t.Errorf("%s has no rule", join(parent, name))
			} else if r.verdict == supported {
				walk(section(section(node, "properties"), name), join(parent, name))
			}
		}
	}
	walk(root, "")
	for _, r := range rules {
		for name := range strings.FieldsSeq(r.keys) {
			if path := join(r.parent, name); !seen[path] {
				t.Errorf("%s is not in the schema, or has two rules", path)
			} else {
				delete(seen, path)
			}
		}
	}
}

// TestVerdictsAreCarriedOut gives each ignored and refused key a value, at every depth.
func TestVerdictsAreCarriedOut(t *testing.T) {
	for _, r := range rules {
		for name := range strings.FieldsSeq(r.keys) {
			if r.verdict == supported {
				continue
			}
			k := key(strings.Split(strings.ReplaceAll(join(r.parent, name), "*", "a"), "."))
			var model any = "value"
			for n := len(k) - 1; n >= 0; n-- {
				if n > 1 && n < len(k)-1 && itemNames[k[n]] != nil {
					model = []any{model}
				}
				model = map[string]any{k[n]: model}
			}
			tr := &translator{
				report: newReader(t.Context(), Options{}).report,
				source: &source{active: map[string]bool{"a": true}},
				used:   map[string]bool{key{k[0], "a"}.id(): true},
			}
			tr.judgeKeys(model, nil, "")
			got := map[verdict][]remark{ignored: tr.notes, refused: tr.problems}[r.verdict]
			if len(got) != 1 || got[0].text != r.text || len(tr.notes)+len(tr.problems) != 1 {
				t.Errorf("%s: notes %v, problems %v", k, tr.notes, tr.problems)
			}
		}
	}
}

func TestKeysPage(t *testing.T) {
	const page, marker = "../../../docs/use/compose-keys.md", "<!-- The rest is generated: go test ./cluster/deploy/compose -run KeysPage -update -->\n"
	var tables strings.Builder
	var inert []string // keys that need no note of their own
	for v, head := range []string{"Supported keys\n\n| below | keys | here |", "Ignored keys\n\n| below | keys | note |", "Refused keys\n\n| below | keys | cause and remedy |"} {
		fmt.Fprintf(&tables, "\n## %s\n|---|---|---|\n", head)
		for _, r := range rules {
			if r.verdict != verdict(v) || r.text == "see below" { // the children have rows
				continue
			}
			parent, keys := "`"+r.parent+"`", "`"+strings.ReplaceAll(r.keys, " ", "`, `")+"`"
			if r.parent == "" {
				parent = "top level"
			}
			if r.text == noEffect {
				inert = append(inert, fmt.Sprintf("| %s | %s |\n", parent, keys))
				continue
			}
			fmt.Fprintf(&tables, "| %s | %s | %s |\n", parent, keys, r.text)
		}
		if verdict(v) == ignored {
			tables.WriteString("\nThese have no effect, except that [routes](ingress.md#routes-in-compose) use a service's `expose`,\n`labels` and `deploy.labels`:\n")
			tables.WriteString("\n| below | keys |\n|---|---|\n" + strings.Join(inert, ""))
		}
	}
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	prose, got, _ := strings.Cut(string(text), marker)
	if *update {
		if err := os.WriteFile(page, []byte(prose+marker+tables.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if got != tables.String() {
		t.Errorf("%s is out of date; run this test with -update", page)
	}
}
