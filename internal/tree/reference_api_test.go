package tree_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

const apiIntroduction = `# API reference

This page lists the routes of the controller's HTTP API. [The API](../use/api.md) explains
authentication and errors. The controller serves the schemas of all bodies at ` + "`/openapi.json`" + `.

Each route needs at least the [role](../use/roles.md) in its row; *authenticated* is any valid
credential, and *anonymous* is none. Parameters go into the query, unless they are marked as
headers. In a path, ` + "`{ref}`" + ` is an id or a name.

## Common parameters

| parameter | meaning |
|---|---|
`

// commonAfter is the number of routes from which a parameter is explained only once.
const commonAfter = 6

type apiOperation struct {
	Summary     string
	Tags        []string
	Role        string `json:"x-least-role"`
	Parameters  []apiParameter
	RequestBody struct {
		Content map[string]struct {
			Schema struct {
				Ref string `json:"$ref"`
			}
		}
	}
}

type apiParameter struct {
	Name, In, Description string
	Required              bool
}

func (p apiParameter) String() string {
	text := "`" + p.Name + "`"
	if p.In == "header" {
		text = "header " + text
	}
	if p.Required {
		text += " (required)"
	}
	return text
}

// TestAPIReference checks that docs/reference/api.md has the routes of the OpenAPI document.
func TestAPIReference(t *testing.T) {
	server := apiservertest.NewStill(t)
	var document struct {
		Paths map[string]map[string]apiOperation
	}
	if err := json.NewDecoder(server.Get(server.Operator(), "/openapi.json").Body).Decode(&document); err != nil {
		t.Fatal(err)
	}
	uses := map[apiParameter]int{}
	for _, methods := range document.Paths {
		for _, op := range methods {
			for _, p := range op.Parameters {
				if p.In != "path" {
					uses[p]++
				}
			}
		}
	}
	var common []string
	for p, count := range uses {
		if count >= commonAfter {
			common = append(common, fmt.Sprintf("| %s | %s |\n", p, cell(p.Description)))
		}
	}
	slices.Sort(common)

	tables := map[string]string{} // by tag
	for _, route := range slices.Sorted(maps.Keys(document.Paths)) {
		for _, method := range slices.Sorted(maps.Keys(document.Paths[route])) {
			op, name := document.Paths[route][method], strings.ToUpper(method)+" "+route
			if op.Summary == "" || op.Role == "" || len(op.Tags) == 0 {
				t.Fatalf("%s needs a summary, a least role and a tag", name)
			}
			tables[op.Tags[0]] += fmt.Sprintf("| `%s` | %s | %s | %s |\n", name, cell(op.Summary), op.Role, op.inputs(uses))
		}
	}
	page := apiIntroduction + strings.Join(common, "")
	words := strings.NewReplacer("-", " ", "api", "API", "cnci", "CNCI", "ips", "IPs", "ssh", "SSH")
	for _, tag := range slices.Sorted(maps.Keys(tables)) {
		heading := words.Replace(tag)
		page += "\n## " + strings.ToUpper(heading[:1]) + heading[1:] + "\n\n| route | summary | least role | parameters and body |\n|---|---|---|---|\n" + tables[tag]
	}
	checkReference(t, "api.md", page)
}

// inputs returns the cell with an operation's common parameters, its own, and its body.
func (op apiOperation) inputs(uses map[apiParameter]int) string {
	var names, lines []string
	for _, p := range op.Parameters {
		switch {
		case p.In == "path":
		case uses[p] >= commonAfter || p.Description == "":
			names = append(names, p.String())
		default:
			lines = append(lines, p.String()+": "+cell(p.Description))
		}
	}
	if names != nil {
		lines = slices.Insert(lines, 0, strings.Join(names, ", "))
	}
	for _, media := range slices.Sorted(maps.Keys(op.RequestBody.Content)) {
		_, schema := path.Split(op.RequestBody.Content[media].Schema.Ref)
		lines = append(lines, "body: `"+cmp.Or(schema, media)+"`")
	}
	return strings.Join(lines, "<br>")
}
