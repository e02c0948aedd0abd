package main

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/big"
	"reflect"
	"strings"

	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/ciaocloud/ciao/cluster"
)

// values are the attributes of a configuration, a plan or a state.
type values = map[string]tftypes.Value

// as unwraps a value. The result is zero if the value is null, unknown or of another type.
func as[T any](value tftypes.Value) (plain T) {
	_ = value.As(&plain)
	return plain
}

// valuesOf returns a copy of an object's attributes.
func valuesOf(object tftypes.Value) values { return maps.Clone(as[values](object)) }

// A model converts between OpenTofu's values and the struct M.
type model[M any] struct {
	attributes []attribute
	typ        tftypes.Object
}

func modelOf[M any]() model[M] {
	t := reflect.TypeFor[M]()
	attributes := attributesOf(t)
	return model[M]{attributes, typeOf(t, attributes).TerraformType(context.Background()).(tftypes.Object)}
}

func (d model[M]) object(v values) tftypes.Value { return tftypes.NewValue(d.typ, v) }

// unknownText stands in for unknown strings, so that the rest of a request can be checked.
const unknownText = "known-after-apply"

// parse returns a new M, and the problems of the values that do not fit their fields.
func (d model[M]) parse(v values) (m M, err error) {
	var problems cluster.Problems
	decodeObject(v, reflect.ValueOf(&m).Elem(), d.attributes, "", &problems)
	return m, problems.Err()
}

// decode is parse for values that have passed it before.
func (d model[M]) decode(v values) M {
	m, _ := d.parse(v)
	return m
}

// encode returns the values of m. Empty nested attributes are null. Others are not, because a plan
// cannot keep a null if the configuration spells out the empty value.
func (d model[M]) encode(m M) values {
	return encodeObject(reflect.ValueOf(m), d.typ, d.attributes, true)
}

func decodeObject(from values, to reflect.Value, attributes []attribute, prefix string, problems *cluster.Problems) {
	for _, a := range attributes {
		value, field := from[a.name], to.FieldByIndex(a.field.Index)
		if value.IsNull() || !value.IsKnown() && a.is(sticky, output) {
			continue
		}
		decodeValue(value, field, a.nested, prefix+a.name, problems)
		problems.AddIf(a.refusesEmpty() && value.IsKnown() && isEmpty(field), prefix+a.name, "%s", a.emptyProblem())
		if a.name == "ssh_keys" {
			field.Set(reflect.ValueOf(keyLines(field.Interface().([]string))))
		}
	}
}

// keyLines reads the contents of files with SSH keys, as `ciao --ssh-key` does. One that does not
// contain a public key stays whole, for the controller to refuse.
func keyLines(files []string) (keys []string) {
	for _, text := range files {
		var lines []string
		for line := range strings.Lines(strings.TrimPrefix(text, "\ufeff")) {
			if line = strings.TrimSpace(line); line != "" && !strings.HasPrefix(line, "#") {
				lines = append(lines, line)
			}
		}
		if lines == nil || strings.Contains(text, "PRIVATE KEY") || strings.HasPrefix(lines[0], "PuTTY") {
			lines = []string{text}
		}
		keys = append(keys, lines...)
	}
	return keys
}

func decodeValue(from tftypes.Value, to reflect.Value, nested []attribute, at string, problems *cluster.Problems) {
	switch t := to.Type(); {
	case from.IsNull():
		problems.Add(at, "is null; give it a value")
	case !from.IsKnown():
		if t == reflect.TypeFor[string]() {
			to.SetString(unknownText)
		}
	case t.Kind() == reflect.Pointer:
		to.Set(reflect.New(t.Elem()))
		decodeValue(from, to.Elem(), nested, at, problems)
	case isText(t):
		quoted, _ := json.Marshal(as[string](from))
		err := json.Unmarshal(quoted, to.Addr().Interface())
		problems.AddIf(err != nil, at, "%v", err)
	case t.Kind() == reflect.String:
		to.SetString(as[string](from))
	case t.Kind() == reflect.Bool:
		to.SetBool(as[bool](from))
	case t.Kind() == reflect.Struct:
		decodeObject(as[values](from), to, nested, at+".", problems)
	case t.Kind() == reflect.Slice:
		for n, item := range as[[]tftypes.Value](from) {
			to.Set(reflect.Append(to, reflect.Zero(t.Elem())))
			decodeValue(item, to.Index(n), nested, fmt.Sprintf("%s[%d]", at, n), problems)
		}
	case t.Kind() == reflect.Map:
		to.Set(reflect.MakeMap(t))
		for key, item := range as[values](from) {
			if element := reflect.New(t.Elem()).Elem(); !item.IsNull() {
				decodeValue(item, element, nested, at+"."+key, problems)
				to.SetMapIndex(reflect.ValueOf(key), element)
			}
		}
	default:
		number := as[big.Float](from)
		err := json.Unmarshal([]byte(number.Text('g', 20)), to.Addr().Interface())
		problems.AddIf(err != nil && number.IsInt(), at, "is out of range")
		problems.AddIf(err != nil && !number.IsInt(), at, "must be a whole number")
	}
}

func isEmpty(v reflect.Value) bool {
	return v.IsZero() || (v.Kind() == reflect.Slice || v.Kind() == reflect.Map) && v.Len() == 0
}

func encodeObject(from reflect.Value, t tftypes.Object, attributes []attribute, top bool) values {
	all := values{}
	for _, a := range attributes {
		field, t := from.FieldByIndex(a.field.Index), t.AttributeTypes[a.name]
		spelled := field.Kind() != reflect.Pointer && (a.is(required) || top && !a.refusesEmpty())
		if a.is(writeOnly) || isEmpty(field) && !spelled {
			all[a.name] = tftypes.NewValue(t, nil)
		} else {
			all[a.name] = tftypes.NewValue(t, encodeValue(reflect.Indirect(field), t, a.nested))
		}
	}
	return all
}

func encodeValue(from reflect.Value, t tftypes.Type, nested []attribute) any {
	switch t := t.(type) {
	case tftypes.Object:
		return encodeObject(from, t, nested, false)
	case tftypes.List:
		items := []tftypes.Value{}
		for _, item := range from.Seq2() {
			items = append(items, tftypes.NewValue(t.ElementType, encodeValue(item, t.ElementType, nested)))
		}
		return items
	case tftypes.Map:
		items := values{}
		for key, item := range from.Seq2() {
			items[key.String()] = tftypes.NewValue(t.ElementType, encodeValue(item, t.ElementType, nested))
		}
		return items
	}
	switch {
	case isText(from.Type()):
		text, _ := json.Marshal(from.Interface())
		return strings.Trim(string(text), `"`)
	case from.Kind() == reflect.String:
		return from.String()
	case from.Kind() == reflect.Bool:
		return from.Bool()
	}
	// With OpenTofu's precision, or 0.1 would differ from the 0.1 of a configuration.
	number, _, _ := big.ParseFloat(fmt.Sprint(from.Interface()), 10, 512, big.ToNearestEven)
	return number
}

// dropDefaults clears each optional field in v, unless same then reports a different meaning.
func dropDefaults(v reflect.Value, attributes []attribute, same func() bool) {
	switch v = reflect.Indirect(v); v.Kind() {
	case reflect.Slice:
		for _, item := range v.Seq2() {
			dropDefaults(item, attributes, same)
		}
	case reflect.Struct:
		for _, a := range attributes {
			field := v.FieldByIndex(a.field.Index)
			if was := field.Interface(); !a.is(required) && !isEmpty(field) {
				if field.SetZero(); !same() {
					field.Set(reflect.ValueOf(was))
				}
			}
			dropDefaults(field, a.nested, same)
		}
	}
}
