package yamlfile

import (
	"fmt"
	"maps"
	"slices"

	"go.yaml.in/yaml/v4"
)

// A slip is the reason why a value is empty although its author wrote something else.
type slip int

const (
	noSlip      slip = iota
	noColon          // {NO_PROXY: localhost,db.internal}
	bareAnchor       // PASSWORD: &x7Kq
	bareTag          // PASSWORD: !
	bareComment      // COLOR: #ff0000
	bareBlock        // SEPARATOR: |
)

// explain names the cause and the remedy.
func (s slip) explain(value *yaml.Node) string {
	const empty = `, or write "" for an empty value`
	switch s {
	case noColon:
		return "has no colon and no value: a comma ends a value in braces, so put quotes around text that has one" + empty
	case bareAnchor:
		return fmt.Sprintf("is empty, because YAML reads &%s as an anchor: put quotes around text that begins with &%s", value.Anchor, empty)
	case bareTag:
		return "is empty, because YAML reads ! as a tag: put quotes around text that begins with !" + empty
	case bareComment:
		return "is empty, because # begins a comment: put quotes around text that begins with #" + empty
	}
	return "is empty, because | and > begin a block of lines: put quotes around text that begins with one" + empty
}

// AllowComments makes `key: #text` a key without a value, as YAML has it. It is for files in which
// no text begins with #.
func (d Document) AllowComments() {
	maps.DeleteFunc(d.slips, func(_ *yaml.Node, cause slip) bool { return cause == bareComment })
}

// source is the text of a file, addressed by the places of its nodes.
type source struct {
	runes []rune
	lines []int // where each begins in runes
}

func sourceOf(text string) source {
	s := source{runes: []rune(text), lines: []int{0}}
	for i, r := range s.runes {
		if r == '\n' {
			s.lines = append(s.lines, i+1)
		}
	}
	return s
}

// from returns the text from the start of a node to the end of the file.
func (s source) from(n *yaml.Node) []rune {
	if n.Line < 1 || n.Line > len(s.lines) {
		return nil
	}
	return s.runes[min(s.lines[n.Line-1]+max(n.Column-1, 0), len(s.runes)):]
}

// slips finds the empty values of a document that nobody wrote. The nodes do not tell `{a}` from
// `{a: }`, or a comment from nothing, so this looks at the text.
func (s source) slips(root *yaml.Node) map[*yaml.Node]slip {
	aliased := map[*yaml.Node]bool{}
	each(root, func(n *yaml.Node) {
		if n.Kind == yaml.AliasNode {
			aliased[n.Alias] = true
		}
	})
	slips := map[*yaml.Node]slip{}
	each(root, func(parent *yaml.Node) {
		for i, n := range parent.Content {
			isKey := parent.Kind == yaml.MappingNode && i%2 == 0
			if isKey || n.Kind != yaml.ScalarNode || n.Value != "" || aliased[n] {
				continue
			}
			var key *yaml.Node
			if parent.Kind == yaml.MappingNode {
				key = parent.Content[i-1]
			}
			if found := s.slip(key, n); found != noSlip {
				slips[n] = found
			}
		}
	})
	return slips
}

// slip judges an empty scalar. The key is nil in a list.
func (s source) slip(key, value *yaml.Node) slip {
	rest := s.from(value)
	switch {
	case value.Style&(yaml.SingleQuotedStyle|yaml.DoubleQuotedStyle) != 0:
		return noSlip
	case value.Style&(yaml.LiteralStyle|yaml.FoldedStyle) != 0:
		return bareBlock
	case value.Anchor != "":
		return bareAnchor
	case value.Style&yaml.TaggedStyle != 0 && slices.Contains([]string{"!!str", "!!null", "!!binary"}, value.ShortTag()):
		return noSlip
	case begins(rest, '!'):
		return bareTag
	}
	if after, known := s.afterKey(key); known {
		if after = skip(after, ' ', '\t', '\n'); !begins(after, ':') {
			return noColon
		}
		rest = after[1:]
	}
	// A space after the # marks a real comment.
	if rest = skip(rest, ' ', '\t'); begins(rest, '#') && !begins(rest[1:], ' ', '\t') {
		return bareComment
	}
	return noSlip
}

// afterKey returns the text after a key that is a plain or quoted scalar.
func (s source) afterKey(key *yaml.Node) (rest []rune, known bool) {
	if key == nil || key.Kind != yaml.ScalarNode {
		return nil, false
	}
	text := s.from(key)
	switch {
	case begins(text, '&', '!', '|', '>'):
		return nil, false
	case key.Style == 0:
		return text[min(len([]rune(key.Value)), len(text)):], true
	}
	for i := 1; i < len(text); i++ {
		switch quote := text[0]; {
		case quote == '"' && text[i] == '\\', quote == '\'' && text[i] == quote && begins(text[i+1:], quote):
			i++
		case text[i] == quote:
			return text[i+1:], true
		}
	}
	return nil, false
}

func begins(text []rune, with ...rune) bool { return len(text) > 0 && slices.Contains(with, text[0]) }

func skip(text []rune, these ...rune) []rune {
	for begins(text, these...) {
		text = text[1:]
	}
	return text
}

// slipped reports an empty value that nobody wrote, if its cause is one of those given.
func (d *decoder) slipped(value *yaml.Node, at Place, path string, causes ...slip) bool {
	cause := d.slips[value]
	if !slices.Contains(causes, cause) {
		return false
	}
	d.add(at, path, "%s", cause.explain(value))
	return true
}
