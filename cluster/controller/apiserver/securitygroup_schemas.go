package apiserver

import (
	"reflect"

	"github.com/danielgtaylor/huma/v2"

	"github.com/ciaocloud/ciao/cluster"
)

// describeRules declares the JSON forms of the two types of security groups that have two each.
func describeRules(registry huma.Registry) {
	registry.RegisterTypeAlias(reflect.TypeFor[cluster.Rules](), reflect.TypeFor[rulesSchema]())
	registry.RegisterTypeAlias(reflect.TypeFor[cluster.PortRange](), reflect.TypeFor[portRangeSchema]())
}

type (
	rulesSchema     struct{}
	portRangeSchema struct{}
)

// Schema implements huma.SchemaProvider.
func (rulesSchema) Schema(registry huma.Registry) *huma.Schema {
	return oneOf(
		&huma.Schema{Type: huma.TypeArray, Items: registry.Schema(reflect.TypeFor[cluster.Rule](), true, "Rule")},
		&huma.Schema{Type: huma.TypeString, Enum: []any{"none"}})
}

// Schema implements huma.SchemaProvider. Decoding checks the bounds, and names them.
func (portRangeSchema) Schema(huma.Registry) *huma.Schema {
	return oneOf(&huma.Schema{Type: huma.TypeInteger}, &huma.Schema{Type: huma.TypeString})
}

func oneOf(forms ...*huma.Schema) *huma.Schema {
	schema := &huma.Schema{OneOf: forms}
	schema.PrecomputeMessages()
	return schema
}
