package store

import (
	"encoding"
	"encoding/json"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"time"
)

// A copier turns a shallow copy of a value, in place, into what decoding its JSON would give. That
// is ten times faster than decoding, and all versions of a row share their strings. A nil copier
// has nothing to do. Strings must be valid UTF-8.
type copier func(reflect.Value) error

// copierOf returns the copier of a type. Whatever has no obvious encoding goes through JSON, which
// also proves that it can be read back. outer are the types that contain this one.
func copierOf(t reflect.Type, outer ...reflect.Type) copier {
	switch {
	case t == reflect.TypeFor[netip.Addr]():
		return nil
	case t == reflect.TypeFor[time.Time]():
		return copyTime
	case hasOwnEncoding(t), slices.Contains(outer, t):
		return copyByJSON
	}
	outer = append(slices.Clip(outer), t)
	switch t.Kind() {
	case reflect.Bool, reflect.String, reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64,
		reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return nil
	case reflect.Struct:
		return structCopier(t, outer)
	case reflect.Slice:
		return sliceCopier(copierOf(t.Elem(), outer...))
	}
	return copyByJSON
}

func hasOwnEncoding(t reflect.Type) bool {
	return slices.ContainsFunc([]reflect.Type{
		reflect.TypeFor[json.Marshaler](), reflect.TypeFor[json.Unmarshaler](),
		reflect.TypeFor[encoding.TextMarshaler](), reflect.TypeFor[encoding.TextUnmarshaler](),
	}, reflect.PointerTo(t).Implements)
}

func copyByJSON(v reflect.Value) error {
	if v.IsZero() && (v.Kind() == reflect.Pointer || v.Kind() == reflect.Map) {
		return nil
	}
	b, err := json.Marshal(v.Addr().Interface())
	if err != nil {
		return err
	}
	v.SetZero()
	return json.Unmarshal(b, v.Addr().Interface())
}

func copyTime(v reflect.Value) error {
	t := v.Addr().Interface().(*time.Time)
	if t.Location() != time.UTC {
		return copyByJSON(v)
	}
	*t = t.UTC()
	return nil
}

func sliceCopier(element copier) copier {
	return func(v reflect.Value) error {
		if v.IsNil() {
			return nil
		}
		own := reflect.MakeSlice(v.Type(), v.Len(), v.Len())
		reflect.Copy(own, v)
		v.Set(own)
		for i := 0; element != nil && i < own.Len(); i++ {
			if err := element(own.Index(i)); err != nil {
				return err
			}
		}
		return nil
	}
}

func structCopier(t reflect.Type, outer []reflect.Type) copier {
	type field struct {
		index                 int
		omitsEmpty, omitsZero bool
		copy                  copier
	}
	var fields []field
	for f := range t.Fields() {
		tag := strings.Split(f.Tag.Get("json"), ",")
		omitsZero := slices.Contains(tag[1:], "omitzero")
		ownZero := reflect.PointerTo(f.Type).Implements(reflect.TypeFor[interface{ IsZero() bool }]())
		if !f.IsExported() || omitsZero && ownZero && f.Type != reflect.TypeFor[time.Time]() {
			return copyByJSON
		}
		if f.Tag.Get("json") == "-" {
			fields = append(fields, field{index: f.Index[0], copy: func(v reflect.Value) error { v.SetZero(); return nil }})
		} else if c := copierOf(f.Type, outer...); c != nil {
			fields = append(fields, field{f.Index[0], slices.Contains(tag[1:], "omitempty"), omitsZero, c})
		}
	}
	if len(fields) == 0 {
		return nil
	}
	return func(v reflect.Value) error {
		for _, f := range fields {
			switch value := v.Field(f.index); {
			case f.omitsEmpty && isEmpty(value), f.omitsZero && value.IsZero():
				value.SetZero()
			default:
				if err := f.copy(value); err != nil {
					return err
				}
			}
		}
		return nil
	}
}

// isEmpty reports whether omitempty leaves a value out.
func isEmpty(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.Slice, reflect.Map, reflect.Array:
		return v.Len() == 0
	}
	return v.Kind() != reflect.Struct && v.IsZero()
}
