package released

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

// TestAPI checks that the OpenAPI document still has every operation, parameter and field.
func TestAPI(t *testing.T) {
	a := apiservertest.New(t)
	text, err := io.ReadAll(a.Get(a.Operator(), "/openapi.json").Body)
	if err != nil {
		t.Fatal(err)
	}
	has := operations(t, text)
	if *record {
		recordAPI(t, has)
	}
	for line := range lines(t, "api") {
		if !has[line] {
			t.Errorf("the API had %s", line)
		}
	}
}

// schema is what we use of a JSON schema.
type schema struct {
	Ref        string            `json:"$ref"`
	Type       any               `json:"type"` // a name, or several
	Properties map[string]schema `json:"properties"`
	Items      *schema           `json:"items"`
}

type content map[string]struct {
	Schema schema `json:"schema"`
}

type document struct {
	Paths map[string]map[string]struct {
		Parameters []struct {
			In, Name string
			Schema   schema
		}
		RequestBody struct{ Content content }
		Responses   map[string]struct{ Content content }
	}
	Components struct{ Schemas map[string]schema }
}

// operations describes each operation in lines that do not depend on the names of schemas.
func operations(t *testing.T, text []byte) map[string]bool {
	t.Helper()
	var d document
	if err := json.Unmarshal(text, &d); err != nil {
		t.Fatal(err)
	}
	found := map[string]bool{}
	for route, methods := range d.Paths {
		for method, operation := range methods {
			name := strings.ToUpper(method) + " " + route
			found[name] = true
			for _, p := range operation.Parameters {
				found[fmt.Sprintf("%s %s %s: %v", name, p.In, p.Name, p.Schema.Type)] = true
			}
			d.fields(found, name+" takes", operation.RequestBody.Content)
			for code, response := range operation.Responses {
				if code < "3" {
					d.fields(found, name+" gives", response.Content)
				}
			}
		}
	}
	return found
}

func (d document) fields(found map[string]bool, name string, c content) {
	for kind, body := range c {
		d.describe(found, name+" "+kind, body.Schema, nil)
	}
}

func (d document) describe(found map[string]bool, name string, s schema, within []string) {
	if s.Ref != "" {
		if slices.Contains(within, s.Ref) {
			return
		}
		within = append(slices.Clone(within), s.Ref)
		s = d.Components.Schemas[path.Base(s.Ref)]
	}
	found[fmt.Sprintf("%s: %v", name, s.Type)] = true
	for _, property := range slices.Sorted(maps.Keys(s.Properties)) {
		d.describe(found, name+"."+property, s.Properties[property], within)
	}
	if s.Items != nil {
		d.describe(found, name+"[]", *s.Items, within)
	}
}
