package apiserver

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/ciaocloud/ciao/cluster"
)

// strictFormats returns the formats of bodies. Like YAML files, they refuse null and "" for a field
// with the tag null:"refused", which marks a key whose absence allows more. The framework would
// treat such a key as absent.
func strictFormats() map[string]huma.Format {
	format := huma.DefaultJSONFormat
	format.Unmarshal = func(data []byte, into any) error {
		_, untyped := into.(*any)
		if err := json.Unmarshal(data, into); err != nil || untyped || !bytes.Contains(data, []byte("null")) && !bytes.Contains(data, []byte(`""`)) {
			return err
		}
		var written any
		if err := json.Unmarshal(data, &written); err != nil {
			return err
		}
		return refuseEmpty("", written, reflect.TypeOf(into))
	}
	return map[string]huma.Format{"application/json": format, "json": format}
}

// refuseEmpty checks a JSON value against the tags of the type that it was decoded into.
func refuseEmpty(path string, written any, t reflect.Type) error {
	items, _ := written.([]any)
	members, _ := written.(map[string]any)
	switch {
	case t == reflect.TypeFor[cluster.Rules]():
		return refuseEmpty(path, written, reflect.TypeFor[[]cluster.Rule]())
	case t.Kind() == reflect.Pointer:
		return refuseEmpty(path, written, t.Elem())
	case t.Kind() == reflect.Slice:
		for n, item := range items {
			if err := refuseEmpty(fmt.Sprintf("%s[%d]", path, n), item, t.Elem()); err != nil {
				return err
			}
		}
	case t.Kind() == reflect.Struct && len(members) > 0:
		for _, field := range reflect.VisibleFields(t) {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			for key, value := range members {
				if name == "" || !strings.EqualFold(key, name) { // as encoding/json matches keys
					continue
				}
				at := strings.TrimPrefix(path+"."+name, ".")
				if (value == nil || value == "") && field.Tag.Get("null") == "refused" {
					return fmt.Errorf("%s has no value; give it one, or remove the key to have no restriction", at)
				}
				if err := refuseEmpty(at, value, field.Type); err != nil {
					return err
				}
			}
		}
	}
	return nil
}
