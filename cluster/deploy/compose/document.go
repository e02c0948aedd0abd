package compose

import (
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/format"
	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v4"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// document is a YAML document of a Compose file, without aliases and merge keys.
type document struct {
	file string // as shown in messages
	root *yaml.Node
}

func (d document) place(n *yaml.Node) place { return place{d.file, n.Line, n.Column} }

// documents parses files; from is the location that refers to them.
func (r *reader) documents(files []string, from place) (all []document) {
	for _, file := range files {
		text, at, ok := r.text(file, from)
		parsed, err := yamlfile.Parse(text)
		problems, _ := errors.AsType[yamlfile.Problems](err)
		for _, p := range problems {
			r.refuseAt(place{at.file, p.Line, p.Column}, nil, "%s", p.Message())
		}
		r.incomplete = r.incomplete || !ok || err != nil
		for _, one := range parsed {
			d := document{file: at.file}
			switch d.root = r.expand(d, one.Root()); {
			case !r.withinBounds():
			case d.root.Kind != yaml.MappingNode:
				r.refuseAt(d.place(d.root), nil, "is not a Compose file, which has keys such as services; name another file")
			default:
				all = append(all, d)
				continue
			}
			r.incomplete = true
			break
		}
	}
	return all
}

// bytesPerValue is how many bytes of text count as one more value.
const bytesPerValue = 64

// withinBounds refuses a project that aliases and bases have made huge.
func (r *reader) withinBounds() bool {
	if r.values > r.maxValues {
		r.refuseAt(r.places[""], nil, "with its aliases and bases expanded, the project has more than %d values; split it", r.maxValues)
		r.incomplete = true
	}
	return r.values <= r.maxValues
}

var portRange = lazyregexp.New(`([0-9]{1,5})-([0-9]{1,5})(/\w+)?$`)

// boundPorts refuses and removes the ranges of ports that would take too long to expand.
func (r *reader) boundPorts(d document) {
	for name, service := range pairs(child(d.root, "services")) {
		ports := child(service, "ports")
		if ports == nil || ports.Kind != yaml.SequenceNode {
			continue
		}
		ports.Content = slices.DeleteFunc(ports.Content, func(item *yaml.Node) bool {
			var first, last int
			fmt.Sscanf(portRange.FindString(item.Value), "%d-%d", &first, &last)
			if r.ports+last-first <= maxPorts {
				r.ports += max(last-first, 0)
				return false
			}
			r.refuseAt(d.place(item), key{"services", name.Value, "ports"}, "a service publishes at most %d ports; narrow the range, or remove it and attach an external IP", cluster.MaxNamedPorts)
			return true
		})
	}
}

// emptyAddress stands for the address of a port such as ":8080:80", which compose-go would read as
// "8080:80". No host can have it.
const emptyAddress = "0.0.0.1"

var portWithEmptyAddress = lazyregexp.New(`^(?:\[\])?(:[^:]*:[^:]+)$`)

// markEmptyAddresses lets the translation refuse those ports, if they remain after overrides and
// profiles.
func markEmptyAddresses(d document) {
	for _, service := range pairs(child(d.root, "services")) {
		if ports := child(service, "ports"); ports != nil {
			for _, item := range ports.Content {
				if found := portWithEmptyAddress.FindStringSubmatch(item.Value); found != nil {
					item.Value = emptyAddress + found[1]
				}
			}
		}
	}
}

// expand copies a node without its aliases and merge keys. Values keep the place of their anchor.
func (r *reader) expand(d document, n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return r.expand(d, n.Alias)
	}
	r.values += 1 + len(n.Value)/bytesPerValue
	out := &yaml.Node{Kind: n.Kind, Tag: n.Tag, Value: n.Value, Style: n.Style &^ yaml.FlowStyle, Line: n.Line, Column: n.Column}
	if n.Kind == yaml.ScalarNode && (n.Style&^yaml.TaggedStyle != 0 || strings.Contains(n.Value, "\n")) {
		quote(out)
	}
	for _, item := range n.Content {
		out.Content = append(out.Content, r.expand(d, item))
	}
	if n.Kind != yaml.MappingNode {
		return out
	}
	var own, merged []*yaml.Node
	lines := map[string]int{}
	for name, value := range pairs(out) {
		switch {
		case name.Value == "<<" && name.Style == 0 && value.Kind == yaml.SequenceNode:
			merged = append(merged, value.Content...)
		case name.Value == "<<" && name.Style == 0:
			merged = append(merged, value)
		case lines[name.Value] > 0:
			r.refuseAt(d.place(name), nil, "%.70q is also in line %d; remove one of the two", name.Value, lines[name.Value])
		default:
			lines[name.Value], own = name.Line, append(own, quote(name), value)
		}
	}
	for _, from := range merged {
		if from.Kind != yaml.MappingNode {
			r.refuseAt(d.place(from), nil, "<< merges only mappings; give it the alias of one")
		}
		for name, value := range pairs(from) {
			if lines[name.Value] == 0 {
				lines[name.Value], own = name.Line, append(own, name, value)
			}
		}
	}
	out.Content = own
	return out
}

// quote turns a scalar into a string, in the only YAML style that can represent any string.
func quote(n *yaml.Node) *yaml.Node {
	if n.Style = n.Style&yaml.TaggedStyle | yaml.DoubleQuotedStyle; n.Style&yaml.TaggedStyle == 0 {
		n.Tag = "!!str"
	}
	return n
}

// pairs yields the keys and values of a mapping, and nothing for another node or nil.
func pairs(n *yaml.Node) func(yield func(name, value *yaml.Node) bool) {
	return func(yield func(name, value *yaml.Node) bool) {
		if n == nil || n.Kind != yaml.MappingNode {
			return
		}
		for pair := range slices.Chunk(n.Content, 2) {
			if !yield(pair[0], pair[1]) {
				return
			}
		}
	}
}

// child returns the value at a path of keys, or nil.
func child(n *yaml.Node, path ...string) *yaml.Node {
	if len(path) == 0 {
		return n
	}
	for name, value := range pairs(n) {
		if name.Value == path[0] {
			return child(value, path[1:]...)
		}
	}
	return nil
}

// textOf returns the text at a path of keys, or "".
func textOf(n *yaml.Node, path ...string) string {
	if n = child(n, path...); n == nil || n.Tag == "!!null" || n.Tag == "!reset" {
		return ""
	}
	return n.Value
}

// remove deletes a key of a mapping, and returns its value or nil.
func remove(n *yaml.Node, name string) *yaml.Node {
	value := child(n, name)
	if value != nil {
		at := slices.Index(n.Content, value)
		n.Content = slices.Concat(n.Content[:at-1], n.Content[at+1:])
	}
	return value
}

func scalar(text string) *yaml.Node { return quote(&yaml.Node{Kind: yaml.ScalarNode, Value: text}) }

func mapping(name string, value *yaml.Node) *yaml.Node {
	return &yaml.Node{Kind: yaml.MappingNode, Content: []*yaml.Node{scalar(name), value}}
}

// interpolate substitutes the variables below a node, where their lines are known.
func (r *reader) interpolate(d document, n *yaml.Node, k key, env types.Mapping) {
	switch n.Kind {
	case yaml.ScalarNode:
		if strings.Contains(n.Value, "$") {
			quote(n).Value = r.substitute(n.Value, env, d.place(n), k)
		} else if len(k) == 4 && k[0] == "services" && k[2] == "environment" && respelt(n) {
			r.noteAt(d.place(n), k[3], "read as a number or date and spelt differently, as by Docker Compose; put the value in quotes")
		}
	case yaml.SequenceNode:
		for _, item := range n.Content {
			r.interpolate(d, item, k, env)
			r.inherit(d.place(item), d, item)
		}
	}
	for name, value := range pairs(n) {
		r.interpolate(d, value, k.at(name.Value), env)
		if value.Kind == yaml.ScalarNode {
			r.inherit(d.place(name), d, value)
		}
	}
}

// respelt reports whether YAML changes a value that looks like text, such as 0123 or 1.10.
func respelt(n *yaml.Node) bool {
	var value any
	return slices.Contains([]string{"!!int", "!!float", "!!timestamp"}, n.Tag) && n.Decode(&value) == nil && fmt.Sprint(value) != n.Value
}

// inherit marks a key or item as broken if its value is.
func (r *reader) inherit(at place, d document, value *yaml.Node) {
	if slices.ContainsFunc(append([]*yaml.Node{value}, value.Content...), func(n *yaml.Node) bool { return r.broken[d.place(n)] }) {
		r.broken[at] = true
	}
}

// index records the location of every value below a node.
func (r *reader) index(d document, n *yaml.Node, k key) {
	for name, value := range pairs(n) {
		if name.Line > 0 { // other nodes are synthetic
			r.places[k.at(name.Value).id()] = d.place(name)
		}
		if len(k) == 3 && k[2] == "driver_opts" && name.Value == "device" {
			r.spell(d.place(name), value.Value)
		}
		if len(k) > 0 || !strings.HasPrefix(name.Value, "x-") {
			r.index(d, value, k.at(name.Value))
		}
	}
	if n.Kind != yaml.SequenceNode {
		return
	}
	for position, item := range n.Content {
		if slices.Contains(k, "x-ciao") { // its problems name items as those of a manifest do
			numbered := k[:len(k)-1].at(fmt.Sprintf("%s[%d]", k[len(k)-1], position))
			r.places[numbered.id()] = d.place(item)
			r.index(d, item, numbered)
			continue
		}
		names := []string{item.Value}
		if naming := itemNames[k[len(k)-1]]; naming != nil {
			library(func() error { names = naming(item); return nil })
		}
		for _, name := range names {
			r.places[k.at(name).id()] = d.place(item)
			r.index(d, item, k.at(name))
		}
		if k[len(k)-1] == "volumes" {
			r.anchor(d.place(item), item)
		}
	}
}

// anchor records how a mounted path was written.
func (r *reader) anchor(at place, item *yaml.Node) {
	source := textOf(item, "source")
	if short, err := format.ParseVolume(item.Value); err == nil {
		source = short.Source
	}
	r.spell(at, source)
	if strings.HasPrefix(source, "~") || path.IsAbs(source) || filepath.IsAbs(source) {
		r.anchored[filepath.Clean(expandHome(source, r.machine.Home()))] = source
	}
}

// itemNames gives the items of a service's lists the names that they have in a [key].
var itemNames = map[string]func(item *yaml.Node) []string{
	"volumes": func(n *yaml.Node) []string {
		short, _ := format.ParseVolume(n.Value)
		return []string{path.Clean(short.Target + textOf(n, "target"))}
	},
	"ports": func(n *yaml.Node) (names []string) {
		short, _ := types.ParsePortConfig(n.Value)
		for _, p := range short {
			names = append(names, portName(p.Published, p.Target))
		}
		return append(names, portName(textOf(n, "published"), textOf(n, "target")))
	},
	"devices":      func(n *yaml.Node) []string { return []string{upTo(":")(n)[0] + textOf(n, "source")} },
	"env_file":     func(n *yaml.Node) []string { return []string{filepath.Base(n.Value + textOf(n, "path"))} },
	"secrets":      func(n *yaml.Node) []string { return []string{n.Value + textOf(n, "source")} },
	"configs":      func(n *yaml.Node) []string { return []string{n.Value + textOf(n, "source")} },
	"environment":  upTo("="),
	"labels":       upTo("="),
	"sysctls":      upTo("="),
	"extra_hosts":  upTo("=:"),
	"tmpfs":        upTo(":"),
	"links":        upTo(":"),
	"volumes_from": upTo(":"),
	"security_opt": upTo(""),
}

func upTo(separators string) func(*yaml.Node) []string {
	return func(n *yaml.Node) []string {
		if end := strings.IndexAny(n.Value, separators); end >= 0 {
			return []string{n.Value[:end]}
		}
		return []string{n.Value}
	}
}

func portName(published string, target any) string { return fmt.Sprint(published, ":", target) }
