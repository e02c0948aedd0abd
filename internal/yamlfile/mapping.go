package yamlfile

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"
)

// entry is a key of a mapping and its value, as they were written.
type entry struct {
	key   string
	node  *yaml.Node // of the key
	value *yaml.Node // aliases followed
	at    Place      // of the value, or of the alias that stands for it
	// the value is a number with a comma, which YAML took for the end of the entry
	rejoined bool
}

// entries are those of a mapping with what it merges (https://yaml.org/type/merge.html): its own
// keys win over merged ones, and earlier merged ones over later.
func (d *decoder) entries(mapping *yaml.Node, path string) (all []entry) {
	taken := map[string]bool{}
	var collect func(mapping *yaml.Node)
	collect = func(mapping *yaml.Node) {
		own, merges := d.ownEntries(mapping, path)
		for _, e := range own {
			if !taken[e.key] {
				taken[e.key] = true
				all = append(all, e)
			}
		}
		for _, other := range merges {
			collect(other)
		}
	}
	collect(mapping)
	return all
}

// ownEntries returns what is written in the mapping itself, and the mappings that it merges.
func (d *decoder) ownEntries(mapping *yaml.Node, path string) (own []entry, merges []*yaml.Node) {
	type occurrence struct{ line, index int } // the index in own; -1 for <<
	seen := map[string]occurrence{}
	for i := 0; i+1 < len(mapping.Content) && !d.stopped(); i += 2 {
		node, value := mapping.Content[i], mapping.Content[i+1]
		key := follow(node)
		rejoined := false
		for ; i+3 < len(mapping.Content) && continues(mapping, value, i+2); i += 2 {
			longer := *value
			longer.Value += "," + mapping.Content[i+2].Value
			value, rejoined = &longer, true
		}
		if !d.validKey(key, placeOf(node), path) {
			continue
		}
		found := entry{key: key.Value, node: node, value: follow(value), at: placeOf(value), rejoined: rejoined}
		if d.slips[value] == noColon {
			found.at = placeOf(node)
		}
		switch first, twice := seen[key.Value]; {
		case twice:
			d.addLenient(func() Problem {
				return Problem{Place: placeOf(node), Path: join(path, key.Value), Text: "is given twice; first in line %d", Other: first.line}
			})
			if first.index >= 0 {
				own[first.index] = found
			}
		case key.Value == "<<" && key.Style == 0:
			seen[key.Value] = occurrence{node.Line, -1}
			merges = d.merged(value, path)
		default:
			seen[key.Value] = occurrence{node.Line, len(own)}
			own = append(own, found)
		}
	}
	return own, merges
}

func (d *decoder) validKey(key *yaml.Node, at Place, path string) bool {
	switch {
	case key.Kind != yaml.ScalarNode:
		d.add(at, path, "a key must be text, and here is %s: text that begins with { or [ needs quotes", kindOf(key))
	case key.Style == 0 && strings.HasPrefix(key.Value, "//"):
		d.add(at, path, commented)
	case key.Style == 0 && hasBlanks(key.Value):
		d.add(at, path, "the key %q has a character around it that looks like a space: type the line's indentation again", key.Value)
	default:
		return true
	}
	return false
}

// merged returns the mapping that << names, or those of a list.
func (d *decoder) merged(n *yaml.Node, path string) (mappings []*yaml.Node) {
	switch from := follow(n); from.Kind {
	case yaml.MappingNode:
		return []*yaml.Node{from}
	case yaml.SequenceNode:
		for _, item := range from.Content {
			if follow(item).Kind != yaml.MappingNode {
				d.add(placeOf(item), path, "<< merges mappings, and here is %s", kindOf(follow(item)))
				continue
			}
			mappings = append(mappings, follow(item))
		}
	default:
		d.add(placeOf(n), path, "<< merges a mapping, such as <<: *name, and here is %s", kindOf(from))
	}
	return mappings
}

// maxNumber is the length from which a value is no longer taken for a number with commas.
const maxNumber = 64

// continues says whether the key at i is the rest of the number before it. YAML reads {vcpus: 0,5}
// as the keys vcpus and 5.
func continues(mapping, before *yaml.Node, i int) bool {
	key, value := mapping.Content[i], mapping.Content[i+1]
	return mapping.Style&yaml.FlowStyle != 0 && before.Kind == yaml.ScalarNode && before.Style == 0 && key.Style == 0 && value.Value == "" &&
		len(before.Value) < maxNumber &&
		beginsWithDigit(strings.TrimLeft(before.Value, "+-")) && beginsWithDigit(key.Value) &&
		key.Line == before.Line && key.Column == before.Column+utf8.RuneCountInString(before.Value)+1
}

func beginsWithDigit(text string) bool { return text != "" && text[0] >= '0' && text[0] <= '9' }

// untyped are the entries of a mapping in which no key says whether a number or text is meant.
func (d *decoder) untyped(mapping *yaml.Node, path string) []entry {
	all := d.entries(mapping, path)
	for _, e := range all {
		if e.rejoined {
			d.add(e.at, join(path, e.key), "%s: a comma ends a value in braces; put quotes around it, or write a number with a point", e.value.Value)
		}
	}
	return all
}

// hasBlanks says whether a key begins or ends with characters that look like spaces and are none.
func hasBlanks(key string) bool {
	first, _ := utf8.DecodeRuneInString(key)
	last, _ := utf8.DecodeLastRuneInString(key)
	return first > ' ' && blank(first) || last > ' ' && blank(last)
}

// follow is the node that an alias stands for.
func follow(n *yaml.Node) *yaml.Node {
	for n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	return n
}

func join(path, key string) string { return strings.TrimPrefix(path+"."+key, ".") }

// kindOf names what a node is for a reader.
func kindOf(n *yaml.Node) string {
	switch {
	case n.Kind == yaml.MappingNode:
		return "a mapping"
	case n.Kind == yaml.SequenceNode:
		return "a list"
	case n.Value == "":
		return "nothing"
	}
	return fmt.Sprintf("%.40q", n.Value)
}
