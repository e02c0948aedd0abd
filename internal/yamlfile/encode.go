package yamlfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v4"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// FromJSON writes a JSON value as YAML, with its keys in their order. Readers of YAML 1.1 and 1.2
// find the same value in it.
func FromJSON(data []byte) ([]byte, error) { return Annotated(data, nil) }

// Annotated writes what FromJSON does, and behind each value what comment says of its path, such as
// ports[0].port. Values without a comment have none.
func Annotated(data []byte, comment func(path string) string) ([]byte, error) {
	data, restore := hideWide(data)
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	root, err := nodeOf(decoder)
	if err != nil {
		return nil, err
	}
	if _, err := decoder.Token(); !errors.Is(err, io.EOF) {
		return nil, errors.New("more than one JSON value")
	}
	if comment != nil {
		annotate(root, "", comment)
	}
	text, err := yaml.Dump(root, yaml.WithLineWidth(-1), yaml.WithQuotePreference(yaml.QuoteDouble))
	return []byte(escapeBidi(restore.Replace(string(text)))), err
}

// escapeBidi escapes the characters that reorder text on a terminal. The library escapes only
// control characters, and textNode has put both kinds in double quotes.
func escapeBidi(text string) string {
	var escaped strings.Builder
	for _, r := range text {
		if unicode.Is(unicode.Bidi_Control, r) {
			fmt.Fprintf(&escaped, `\u%04X`, r)
		} else {
			escaped.WriteRune(r)
		}
	}
	return escaped.String()
}

func nodeOf(decoder *json.Decoder) (*yaml.Node, error) {
	token, err := decoder.Token()
	if err != nil {
		return nil, err
	}
	switch value := token.(type) {
	case string:
		return textNode(value), nil
	case json.Number:
		return &yaml.Node{Kind: yaml.ScalarNode, Value: value.String()}, nil
	case bool:
		return &yaml.Node{Kind: yaml.ScalarNode, Value: map[bool]string{true: "true", false: "false"}[value]}, nil
	case nil:
		return &yaml.Node{Kind: yaml.ScalarNode, Value: "null"}, nil
	}
	n := &yaml.Node{Kind: yaml.MappingNode}
	if token == json.Delim('[') {
		n.Kind = yaml.SequenceNode
	}
	for decoder.More() { // keys are texts
		child, err := nodeOf(decoder)
		if err != nil {
			return nil, err
		}
		n.Content = append(n.Content, child)
	}
	_, err = decoder.Token()
	return n, err
}

// annotate puts a comment behind each value that ends its line.
func annotate(n *yaml.Node, path string, comment func(path string) string) {
	if n.Kind == yaml.ScalarNode || len(n.Content) == 0 {
		n.LineComment = comment(path)
		return
	}
	for i, child := range n.Content {
		switch {
		case n.Kind == yaml.SequenceNode:
			annotate(child, fmt.Sprintf("%s[%d]", path, i), comment)
		case i%2 == 1:
			annotate(child, join(path, n.Content[i-1].Value), comment)
		}
	}
}

// ambiguous is text that some reader takes for something else, or cannot show.
var ambiguous = lazyregexp.New(`^(?i:y|n|yes|no|on|off|true|false|null|~|=|<<)$|^[-+]?[0-9][0-9_]*(:[0-5]?[0-9])+(\.[0-9_]*)?$|[\x{7f}-\x{a0}\x{2028}\x{2029}\x{feff}\x{61c}\x{200e}\x{200f}\x{202a}-\x{202e}\x{2066}-\x{2069}]|\r|[ \t]\n|^\n|^[ \t]`)

func textNode(text string) *yaml.Node {
	n := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: text}
	if ambiguous.MatchString(text) {
		n.Style = yaml.DoubleQuotedStyle
	}
	return n
}

// hideWide replaces characters such as 🦊 by private-use ones while the text is written, because the
// library would escape them.
func hideWide(data []byte) (hidden []byte, restore *strings.Replacer) {
	const firstPrivate, lastPrivate = '\ue000', '\uf8ff'
	present := map[rune]bool{}
	var wide []rune
	for _, r := range string(data) {
		if r >= firstPrivate && !present[r] {
			if present[r] = true; r > 0xffff {
				wide = append(wide, r)
			}
		}
	}
	var there, back []string
	for next := firstPrivate; next <= lastPrivate && len(wide) > 0; next++ {
		if !present[next] {
			there, back = append(there, string(wide[0]), string(next)), append(back, string(next), string(wide[0]))
			wide = wide[1:]
		}
	}
	if there != nil {
		data = []byte(strings.NewReplacer(there...).Replace(string(data)))
	}
	return data, strings.NewReplacer(back...)
}
