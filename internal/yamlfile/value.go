package yamlfile

import (
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// Object is a mapping whose keys keep the order in which they were written.
type Object struct {
	Keys   []string
	Values map[string]any
}

// Set adds a key, or gives the one that is there another value.
func (o *Object) Set(key string, value any) {
	if o.Values == nil {
		o.Values = map[string]any{}
	}
	if _, there := o.Values[key]; !there {
		o.Keys = append(o.Keys, key)
	}
	o.Values[key] = value
}

// Plain is a value without quotes that is no text in YAML 1.1, which programs such as cloud-init
// read.
type Plain struct {
	Text  string // as it was written
	Value any    // bool, int64, uint64, float64, or nil for a null that was written out
}

// Values reads a document that this package knows no form of. Its parts are nil, string, [Plain],
// []byte (of !!binary, where it is no text), []any and *[Object]. The places are those of the keys,
// and of the items of lists.
func (d Document) Values() (any, Places, error) {
	decoder := &decoder{places: Places{}, slips: d.slips}
	value := decoder.any(d.root, placeOf(d.root), "")
	return value, decoder.places, decoder.err()
}

func (d *decoder) any(n *yaml.Node, at Place, path string) any {
	if d.stopped() {
		return nil
	}
	d.places[path] = at
	// Null is a value here, so only what cannot have been meant as one is refused.
	d.slipped(follow(n), at, path, bareAnchor, bareTag)
	switch n = follow(n); n.Kind {
	case yaml.MappingNode:
		o := &Object{Values: map[string]any{}}
		valued := false // unlike a set, {a, b}
		for _, e := range d.untyped(n, path) {
			if valued && n.Style&yaml.FlowStyle != 0 {
				d.slipped(e.value, e.at, join(path, e.key), noColon)
			}
			valued = d.slips[e.value] != noColon
			o.Set(e.key, d.any(e.value, placeOf(e.node), join(path, e.key)))
		}
		return o
	case yaml.SequenceNode:
		items := make([]any, len(n.Content))
		for i, item := range n.Content {
			items[i] = d.any(item, placeOf(item), fmt.Sprintf("%s[%d]", path, i))
		}
		return items
	}
	switch {
	case n.Style&yaml.TaggedStyle == 0 && n.Style != 0:
		return n.Value
	case n.Style&yaml.TaggedStyle == 0:
		return plain(n.Value)
	}
	switch n.ShortTag() {
	case "!!binary":
		data, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(n.Value), ""))
		if err != nil {
			d.add(placeOf(n), path, "the text after !!binary is not base64")
		}
		if utf8.Valid(data) && !strings.ContainsFunc(string(data), func(r rune) bool { return unicode.IsControl(r) && !strings.ContainsRune("\t\n\r", r) }) {
			return string(data)
		}
		return data
	case "!!str":
		return n.Value
	case "!!int", "!!float", "!!bool", "!!null", "!!timestamp":
		return plain(n.Value)
	}
	d.add(placeOf(n), path, "the tag %s is not supported: remove it, or put quotes around text that begins with !", n.Tag)
	return nil
}

// The types of YAML 1.1 (https://yaml.org/type/), without times of day and dates: who writes 22:22
// means neither 1342 nor an address.
var (
	integer11  = lazyregexp.New(`^[-+]?(0b[01_]+|0[0-7_]+|0|[1-9][0-9_]*|0x[0-9a-fA-F_]+)$`)
	fraction11 = lazyregexp.New(`^[-+]?([0-9][0-9_]*\.[0-9_]*|\.[0-9][0-9_]*)([eE][-+]?[0-9]+)?$`)
)

func plain(text string) any {
	digits := strings.ReplaceAll(text, "_", "")
	switch text {
	case "":
		return nil
	case "~", "null", "Null", "NULL":
		return Plain{text, nil}
	}
	if value, ok := truth(text); ok && (text == strings.ToLower(text) || text == strings.ToUpper(text) || text[1:] == strings.ToLower(text[1:])) {
		return Plain{text, value}
	}
	if integer11.MatchString(text) {
		if value, err := strconv.ParseInt(digits, 0, 64); err == nil {
			return Plain{text, value}
		}
		if value, err := strconv.ParseUint(digits, 0, 64); err == nil {
			return Plain{text, value}
		}
	}
	if fraction11.MatchString(text) {
		if value, err := strconv.ParseFloat(digits, 64); err == nil {
			return Plain{text, value}
		}
	}
	return text
}
