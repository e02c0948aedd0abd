package main

import (
	"cmp"
	"encoding"
	"encoding/json"
	"reflect"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/attr"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/types"
)

// An attribute is a field of a model or of an API type. Its json tag gives its name, and makes it
// optional with omitempty or omitzero. The tag tf lists options, and omit lists the fields of its
// struct that are no attributes. The fields of an embedded struct inherit its options.
type attribute struct {
	name    string
	field   reflect.StructField
	options []string
	typ     reflect.Type // without a pointer
	nested  []attribute  // of its struct, or of the structs in its list or map
}

// Options of attributes.
const (
	required  = "required"
	output    = "output"     // the cluster sets it
	fixed     = "fixed"      // changing the input replaces the resource; no update changes the output
	sticky    = "sticky"     // if it is unset, it keeps the value that the cluster has
	local     = "local"      // the cluster does not store it
	writeOnly = "write-only" // neither the plan nor the state stores it
	sensitive = "sensitive"
)

// renamed has the API's keys that OpenTofu reserves.
var renamed = map[string]string{"count": "replicas", "depends_on": "start_after"}

// is reports whether the attribute has one of the options.
func (a attribute) is(options ...string) bool {
	return slices.ContainsFunc(options, func(option string) bool { return slices.Contains(a.options, option) })
}

// refusesEmpty reports whether an empty value would be mistaken for an unset one, which allows
// everything or keeps the cluster's value.
func (a attribute) refusesEmpty() bool {
	if a.is(sticky) {
		return a.field.Type.Kind() != reflect.Pointer
	}
	return a.field.Tag.Get("null") == "refused" && (a.typ.Kind() == reflect.String || strings.HasSuffix(a.field.Tag.Get("json"), "omitzero"))
}

// emptyProblem explains refusesEmpty. It never advises removing a restriction.
func (a attribute) emptyProblem() string {
	switch {
	case a.name == "inbound", a.name == "outbound":
		return "is empty; list rules, or replace it with `no_" + a.name + " = true` to allow nothing"
	case a.name == "allow":
		return "is empty; list the clients that may use the route"
	case a.is(sticky):
		return "is empty or zero; give it a value, or remove the attribute"
	}
	return "is empty; give it a value"
}

func (a attribute) doc() string { return a.field.Tag.Get("doc") }

func attributesOf(t reflect.Type, omit ...string) (all []attribute) {
	for field := range t.Fields() {
		name, optional, _ := strings.Cut(field.Tag.Get("json"), ",")
		a := attribute{name: cmp.Or(renamed[name], name), field: field, options: strings.Fields(field.Tag.Get("tf")), typ: field.Type}
		if a.typ.Kind() == reflect.Pointer {
			a.typ = a.typ.Elem()
		}
		element := a.typ
		if element.Kind() == reflect.Slice || element.Kind() == reflect.Map {
			element = element.Elem()
		}
		if element.Kind() == reflect.Struct && !isText(element) {
			a.nested = attributesOf(element, strings.Fields(field.Tag.Get("omit"))...)
		}
		if field.Anonymous {
			for _, inner := range a.nested {
				inner.field.Index, inner.options = slices.Concat(field.Index, inner.field.Index), slices.Concat(inner.options, a.options)
				all = append(all, inner)
			}
			continue
		}
		if optional == "" {
			a.options = append(a.options, required)
		}
		all = append(all, a)
	}
	return slices.DeleteFunc(all, func(a attribute) bool { return a.name == "-" || slices.Contains(omit, a.name) })
}

// isText reports whether a type parses its own text form, as durations and port ranges do.
func isText(t reflect.Type) bool {
	t = reflect.PointerTo(t)
	return t.Implements(reflect.TypeFor[encoding.TextUnmarshaler]()) || t.Implements(reflect.TypeFor[json.Unmarshaler]())
}

// typeOf returns the OpenTofu type of a Go type, whose structs have the given attributes.
func typeOf(t reflect.Type, nested []attribute) attr.Type {
	switch kind := t.Kind(); {
	case isText(t), kind == reflect.String:
		return types.StringType
	case kind == reflect.Bool:
		return types.BoolType
	case kind == reflect.Slice:
		return types.ListType{ElemType: typeOf(t.Elem(), nested)}
	case kind == reflect.Map:
		return types.MapType{ElemType: typeOf(t.Elem(), nested)}
	case kind == reflect.Struct:
		object := types.ObjectType{AttrTypes: map[string]attr.Type{}}
		for _, a := range nested {
			object.AttrTypes[a.name] = typeOf(a.typ, a.nested)
		}
		return object
	}
	return types.NumberType
}

// schemaOf returns the schema of a resource, or of the attributes in a parent. Optional attributes
// of a resource are also computed: only then may a plan keep an imported default that the
// configuration leaves out.
func schemaOf(attributes []attribute, parent *attribute) map[string]schema.Attribute {
	all := map[string]schema.Attribute{}
	for _, a := range attributes {
		if parent != nil && parent.is(output, writeOnly) {
			a.options = append(slices.DeleteFunc(slices.Clone(parent.options), func(o string) bool { return o == required }), a.options...)
		}
		must, may := a.is(required) && !a.is(output), !a.is(required, output)
		computed, hidden, doc := a.is(output) || may && parent == nil && !a.is(writeOnly), a.is(writeOnly), a.doc()
		object := schema.NestedAttributeObject{Attributes: schemaOf(a.nested, &a)}
		switch t := typeOf(a.typ, a.nested).(type) {
		case types.ObjectType:
			all[a.name] = schema.SingleNestedAttribute{Attributes: object.Attributes, Required: must, Optional: may, Computed: computed, Description: doc, WriteOnly: hidden}
		case types.ListType:
			all[a.name] = schema.ListAttribute{ElementType: t.ElemType, Required: must, Optional: may, Computed: computed, Description: doc}
			if a.nested != nil {
				all[a.name] = schema.ListNestedAttribute{NestedObject: object, Required: must, Optional: may, Computed: computed, Description: doc}
			}
		case types.MapType:
			all[a.name] = schema.MapAttribute{ElementType: t.ElemType, Required: must, Optional: may, Computed: computed, Description: doc}
			if a.nested != nil {
				all[a.name] = schema.MapNestedAttribute{NestedObject: object, Required: must, Optional: may, Computed: computed, Description: doc}
			}
		default:
			all[a.name] = map[attr.Type]schema.Attribute{
				types.BoolType:   schema.BoolAttribute{Required: must, Optional: may, Computed: computed, Description: doc},
				types.NumberType: schema.NumberAttribute{Required: must, Optional: may, Computed: computed, Description: doc},
				types.StringType: schema.StringAttribute{Required: must, Optional: may, Computed: computed, Description: doc, WriteOnly: hidden, Sensitive: a.is(sensitive)},
			}[t]
		}
	}
	return all
}
