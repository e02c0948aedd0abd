package store

import "reflect"

// RowType is the type of a table's rows.
func RowType(t AnyTable) reflect.Type {
	v, _ := t.definition().decode([]byte("{}"))
	return reflect.TypeOf(v).Elem()
}

// CopyRow does to a value what Put does to a row.
func CopyRow(v reflect.Value) error {
	if c := copierOf(v.Type()); c != nil {
		return c(v)
	}
	return nil
}
