package compose

import (
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v4"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// divisible matches the keys whose children can be validated independently.
var divisible = lazyregexp.New(`^(|secrets|configs|(volumes|networks)(/[^/]*)?|services(/[^/]*(/(` +
	`volumes|ports|secrets|configs|env_file|environment|depends_on|networks|ulimits|healthcheck|build|extra_hosts|` +
	`deploy(/(resources(/[^/]*)?|update_config|restart_policy))?))?)?)$`)

// blame reports and removes the values below a node that compose-go rejects. compose-go stops at
// its first error and has no line numbers, so it gets one part of the document at a time.
func (r *reader) blame(s scope, d document, n *yaml.Node, k key) {
	size := map[yaml.Kind]int{yaml.MappingNode: 2, yaml.SequenceNode: 1}[n.Kind]
	var kept []*yaml.Node
	for entry := range slices.Chunk(n.Content, size) {
		value, at := entry[size-1], k
		if size == 2 {
			at = k.at(entry[0].Value)
		}
		if r.full() || r.ctx.Err() != nil || len(at) == 3 && at[0] == "services" && at[2] == "extends" {
			kept = append(kept, entry...)
			continue
		}
		err := r.check(s, k, &yaml.Node{Kind: n.Kind, Content: entry})
		if err != nil && size == 2 && len(value.Content) > 0 && divisible.MatchString(strings.Join(at, "/")) &&
			r.check(s, at, &yaml.Node{Kind: value.Kind}) == nil {
			r.blame(s, d, value, at)
			err = nil
		}
		if err == nil {
			kept = append(kept, entry...)
			continue
		}
		r.dropped[at.id()] = true
		r.describe(d, entry[0], value, at, err)
	}
	n.Content = kept
}

// check loads a document that contains only the given node at the given key.
func (r *reader) check(s scope, k key, n *yaml.Node) error {
	for _, name := range slices.Backward(k) {
		n = mapping(name, n)
	}
	model, err := r.model(s, []types.ConfigFile{configFile(n)}, true)
	if err == nil {
		_, err = r.typed(s, model)
	}
	return err
}

var unknownKey = lazyregexp.New(`additional properties '(.*?)'|([^. ]*) false schema`)

// describe reports compose-go's error about a value; at is the value's key or list item.
func (r *reader) describe(d document, at, value *yaml.Node, k key, err error) {
	found := unknownKey.FindStringSubmatch(err.Error())
	if found == nil {
		r.refuseAt(d.place(at), k, "%s", explain(err, k))
		return
	}
	name, parent := found[1]+found[2], k
	if at != value { // otherwise it is an item of a list
		parent = k[:len(k)-1]
	}
	if inner, path := findKey(value, name, k); inner != nil && at.Value != name {
		at, parent = inner, path
	}
	switch {
	case len(parent) == 1 && childKeys(parent) == nil:
		r.refuseAt(d.place(at), parent, "%.70q is not a name; use letters, digits, dots, hyphens and underscores", name)
	case len(parent) == 0 && child(value, "image") != nil:
		r.refuseAt(d.place(at), key{name}, "is not a Compose key; move the service below services")
	default:
		r.refuseAt(d.place(at), parent.at(name), "is not a Compose key; %s", suggest(name, childKeys(parent), "remove it, or check its indentation"))
	}
}

// findKey returns the first key of a name below a node, and the path of its mapping.
func findKey(n *yaml.Node, name string, k key) (*yaml.Node, key) {
	if n.Kind == yaml.SequenceNode {
		for _, item := range n.Content {
			if found, path := findKey(item, name, k); found != nil {
				return found, path
			}
		}
	}
	for own, value := range pairs(n) {
		if own.Value == name {
			return own, k
		}
		if found, path := findKey(value, name, k.at(own.Value)); found != nil {
			return found, path
		}
	}
	return nil, nil
}

// noise matches the parts of compose-go's messages that do not help a user.
var noise = lazyregexp.New(`(?s)^validating .*?: |^decoding failed.*?\n\n|error while interpolating |failed to cast to expected type: |strconv\.\w+: |time: `)

// explain rewords an error of compose-go for a message that names the key already.
func explain(err error, k key) string {
	text := strings.Join(strings.Fields(noise.ReplaceAllString(err.Error(), "")), " ")
	path, rest, _ := strings.Cut(text, " ")
	parts := strings.FieldsFunc(path, func(r rune) bool { return strings.ContainsRune(".[]':", r) })
	if inner, repeats := strings.CutPrefix(key(parts).String(), k.String()); repeats && len(k) > 0 {
		text = strings.TrimLeft(strings.TrimLeft(inner, ".0")+" "+rest, " ")
	}
	text = strings.NewReplacer("a array", "a list", "array", "list", "a integer", "an integer", "'", "").Replace(text)
	switch {
	case strings.Contains(text, "empty section between colons"):
		return "has an empty path; write SOURCE:TARGET, and set the variables that it uses"
	case strings.Contains(text, "unexpected type"), strings.Contains(text, "unsupported expose value"):
		return "has an item that is not text; remove an empty one, and put quotes around a number, or around text that has a colon and a space"
	case strings.Contains(text, "duration"):
		return text + "; write it like 30s or 1m30s"
	case strings.Contains(text, "are equal"):
		return "has the same item twice; remove one"
	}
	return text + "; correct the value"
}

var namedKey = lazyregexp.New(`\b(services|volumes|networks|secrets|configs)[.\[][\w.\]-]+`)

// placeOfError guesses the location of an error that appears only after merging.
func (r *reader) placeOfError(err error) place {
	return r.locate(strings.FieldsFunc(namedKey.FindString(err.Error()), func(r rune) bool { return strings.ContainsRune(".[]", r) }))
}
