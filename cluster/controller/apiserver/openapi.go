package apiserver

import (
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"strings"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"

	"github.com/ciaocloud/ciao/cluster/api"
)

const schemaPrefix = "#/components/schemas/"

// addDefaultError declares that every error of an operation is a problem.
func addDefaultError(document *huma.OpenAPI, op *huma.Operation) {
	schema := document.Components.Schemas.Schema(reflect.TypeFor[api.Problem](), true, "")
	op.Responses["default"] = &huma.Response{Description: "Error", Content: map[string]*huma.MediaType{problemType: {Schema: schema}}}
}

// publish serves the OpenAPI document, with the schemas of responses open to what later releases
// add. It changes a copy, because huma validates requests against the original.
func publish(mux *http.ServeMux, strict *huma.OpenAPI) {
	document, components := *strict, *strict.Components
	document.Components, components.Schemas = &components, huma.NewMapRegistry(schemaPrefix, schemaName)
	schemas := opener{strict: strict.Components.Schemas.Map(), published: components.Schemas.Map()}
	maps.Copy(schemas.published, schemas.strict)
	for _, path := range document.Paths {
		for _, op := range []*huma.Operation{path.Get, path.Put, path.Post, path.Patch, path.Delete} {
			if op == nil {
				continue
			}
			for _, response := range op.Responses {
				for _, content := range response.Content {
					content.Schema = schemas.open(content.Schema)
				}
			}
		}
	}
	humago.New(mux, huma.Config{OpenAPI: &document, OpenAPIPath: "/openapi", SchemasPath: "/schemas"})
}

// opener has the named schemas of both documents.
type opener struct{ strict, published map[string]*huma.Schema }

// open returns a copy of a schema that accepts unknown fields and new values of enumerations. It
// replaces the published schemas that it refers to with such copies.
func (o opener) open(schema *huma.Schema) *huma.Schema {
	if schema == nil {
		return nil
	}
	if name, named := strings.CutPrefix(schema.Ref, schemaPrefix); named && o.published[name] == o.strict[name] {
		o.published[name] = nil // it may refer to itself
		o.published[name] = o.open(o.strict[name])
	}
	opened := *schema
	opened.Items, opened.Properties = o.open(schema.Items), maps.Clone(schema.Properties)
	for name, property := range schema.Properties {
		opened.Properties[name] = o.open(property)
	}
	if schema.OneOf != nil {
		opened.OneOf = each(schema.OneOf, o.open)
	}
	if events, is := schema.Extensions["oneOf"].([]*huma.Schema); is { // how huma lists server-sent events
		opened.OneOf, opened.Extensions = each(events, o.open), nil
	}
	opened.AdditionalProperties = nil
	if values, isMap := schema.AdditionalProperties.(*huma.Schema); isMap {
		opened.AdditionalProperties = o.open(values)
	}
	if len(schema.Enum) > 1 { // a single value is a keyword, such as the rules "none"
		known := strings.Join(each(schema.Enum, func(value any) string { return fmt.Sprint(value) }), ", ")
		opened.Description = strings.TrimPrefix(schema.Description+"; known values: "+known, "; ")
		opened.Enum, opened.Extensions = nil, map[string]any{"x-extensible-enum": schema.Enum}
	}
	return &opened
}
