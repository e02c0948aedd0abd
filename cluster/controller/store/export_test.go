package store

import "reflect"

// CopyRow does to a value what Put does to a row.
func CopyRow(v reflect.Value) error {
	if c := copierOf(v.Type()); c != nil {
		return c(v)
	}
	return nil
}
