package store_test

import (
	"encoding/json"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
)

// awkward has what the controller's rows might get one day.
type awkward struct {
	Skipped struct {
		A int `json:"-"`
	}
	Hidden   struct{ A, _ []int }
	Any      any
	Zero     []int `json:",omitzero"`
	Children []awkward
	Array    [2][]string
}

// A row in memory must equal the one that a restart reads, and share nothing that its writer can
// change. The rows are random, of every table of the controller.
func TestCopiesEqualDecodedRows(t *testing.T) {
	types := []reflect.Type{reflect.TypeFor[awkward]()}
	for _, table := range state.Schema().Tables {
		types = append(types, table.Untyped().RowType())
	}
	for _, typ := range types {
		compared := 0
		for seed := range uint64(40) {
			original, decoded, copied := reflect.New(typ), reflect.New(typ), reflect.New(typ)
			fill(original.Elem(), rand.New(rand.NewPCG(seed, 0)), 0)
			text, err := json.Marshal(original.Interface())
			require.NoError(t, err)
			copied.Elem().Set(original.Elem())
			unreadable, err := json.Unmarshal(text, decoded.Interface()), store.CopyRow(copied.Elem())
			if (unreadable == nil) != (err == nil) {
				t.Fatalf("%s: decoding says %v, and the copy %v", typ, unreadable, err)
			} else if err != nil {
				continue
			}
			scribble(original.Elem())
			if compared++; !reflect.DeepEqual(copied.Interface(), decoded.Interface()) {
				t.Fatalf("%s: the copy is\n%#v, and JSON gives\n%#v", typ, copied.Elem(), decoded.Elem())
			}
		}
		if compared == 0 {
			t.Errorf("%s: no random row could be read", typ)
		}
	}
}

// fill sets a value at random. Slices and maps are nil, empty or filled.
func fill(v reflect.Value, r *rand.Rand, depth int) {
	if !v.CanSet() || depth > 0 && r.IntN(4) == 0 || depth > 7 {
		return
	}
	choose := func(all ...any) { v.Set(reflect.ValueOf(all[r.IntN(len(all))])) }
	switch v.Interface().(type) {
	case time.Time:
		now := time.Now()
		choose(now, now.UTC(), now.In(time.FixedZone("east", 3600)), time.Time{}.Local())
		return
	case netip.Addr:
		choose(netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("fe80::1%eth0"))
		return
	case netip.Prefix:
		choose(netip.MustParsePrefix("10.0.0.0/24"))
		return
	case json.RawMessage:
		choose(json.RawMessage(`{ "a": 1 }`))
		return
	}
	switch n := r.IntN(3); v.Kind() {
	case reflect.Bool:
		v.SetBool(true)
	case reflect.String:
		v.SetString("<é>\n")
	case reflect.Int, reflect.Int32, reflect.Int64:
		v.SetInt(int64(n))
	case reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		v.SetUint(uint64(n))
	case reflect.Interface:
		choose(1, []string{"a"})
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), r, depth+1)
	case reflect.Struct:
		for _, field := range v.Fields() {
			fill(field, r, depth+1)
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), n, n))
		fallthrough
	case reflect.Array:
		for i := range v.Len() {
			fill(v.Index(i), r, depth+1)
		}
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		for range n {
			key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
			fill(key, r, depth+1)
			fill(value, r, depth+1)
			v.SetMapIndex(key, value)
		}
	}
}

// scribble clears everything that a value refers to.
func scribble(v reflect.Value) {
	if !v.CanSet() {
		return
	}
	switch v.Kind() {
	case reflect.Struct:
		for _, field := range v.Fields() {
			scribble(field)
		}
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			scribble(v.Index(i))
		}
	case reflect.Pointer:
		scribble(v.Elem())
	case reflect.Map:
		v.Clear()
	}
	v.SetZero()
}
