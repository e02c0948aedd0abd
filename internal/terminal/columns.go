package terminal

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Column is one column of a table.
type Column[T any] struct {
	Title string
	Value func(T) string
	// Optional means that the details of an item leave it out if it is empty.
	Optional bool
}

// Columns makes the columns with these titles, which commas separate. A title is the name of a
// field in JSON, with spaces for underscores, and [Text] shows the field. special has the columns
// that show something else.
func Columns[T any](titles string, special map[string]func(T) string) []Column[T] {
	return ColumnsOf(reflect.TypeFor[T](), titles, special)
}

// ColumnsOf is [Columns] for items of the given type, which an interface T may hold.
func ColumnsOf[T any](item reflect.Type, titles string, special map[string]func(T) string) []Column[T] {
	var columns []Column[T]
	for _, title := range strings.Split(titles, ", ") {
		value := special[title]
		if value == nil {
			text := fieldText(item, strings.ReplaceAll(title, " ", "_"))
			value = func(item T) string { return text(item) }
		}
		columns = append(columns, Column[T]{Title: title, Value: value})
	}
	return columns
}

func fieldText(item reflect.Type, name string) func(any) string {
	for _, field := range visibleFields(item) {
		if own, _, _ := strings.Cut(field.Tag.Get("json"), ","); own == name {
			return func(item any) string { return Text(reflect.ValueOf(item).FieldByIndex(field.Index).Interface()) }
		}
	}
	panic(fmt.Sprintf("%v has no field %s", item, name)) // a slip of the program
}

var knownFields sync.Map // reflect.Type to []reflect.StructField

// visibleFields caches [reflect.VisibleFields], which a program would otherwise call for each
// column of each command when it starts.
func visibleFields(item reflect.Type) []reflect.StructField {
	fields, found := knownFields.Load(item)
	if !found {
		fields, _ = knownFields.LoadOrStore(item, reflect.VisibleFields(item))
	}
	return fields.([]reflect.StructField)
}

// ConvertColumns returns the same columns for items of another type. One of the two types is an
// interface that holds the other.
func ConvertColumns[To, From any](columns []Column[From]) []Column[To] {
	converted := make([]Column[To], len(columns))
	for i, c := range columns {
		converted[i] = Column[To]{c.Title, func(item To) string { return c.Value(any(item).(From)) }, c.Optional}
	}
	return converted
}

// Text writes a value for people. What is not known, a time or a pointer, is empty.
func Text(value any) string {
	switch v := value.(type) {
	case time.Time:
		if v.IsZero() {
			return ""
		}
		return v.Local().Format(time.DateTime)
	case float64:
		return strconv.FormatFloat(v, 'f', -1, 64)
	case map[string]string:
		pairs := slices.Sorted(maps.Keys(v))
		for i, key := range pairs {
			pairs[i] = key + "=" + v[key]
		}
		return strings.Join(pairs, ",")
	}
	switch v := reflect.ValueOf(value); {
	case v.Kind() == reflect.Pointer && v.IsNil():
		return ""
	case v.Kind() == reflect.Pointer:
		return Text(v.Elem().Interface())
	case v.Kind() == reflect.Slice:
		items := make([]string, v.Len())
		for i := range items {
			items[i] = Text(v.Index(i).Interface())
		}
		return strings.Join(items, ",")
	}
	return fmt.Sprint(value)
}

// Choose picks columns by their titles, in the order of the titles.
func Choose[T any](columns []Column[T], titles ...string) []Column[T] {
	chosen := make([]Column[T], 0, len(titles))
	for _, title := range titles {
		for _, column := range columns {
			if column.Title == title {
				chosen = append(chosen, column)
			}
		}
	}
	return chosen
}
