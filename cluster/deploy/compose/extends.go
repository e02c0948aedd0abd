package compose

import (
	"fmt"
	"path/filepath"
	"strings"

	"go.yaml.in/yaml/v4"
)

// hiddenPrefix is the name prefix of synthetic services that represent a base from another file.
const hiddenPrefix = "ciao.base."

// extend returns the bases that other files define for a document, as keys and values of hidden
// services, and makes its services extend those.
func (r *reader) extend(s scope, d document, included []map[string]any) (bases []*yaml.Node) {
	services := child(d.root, "services")
	own := map[string]bool{}
	for name := range pairs(services) {
		own[name.Value] = true
	}
	for name, service := range pairs(services) {
		extends := child(service, "extends")
		if extends == nil || extends.Tag == "!reset" {
			continue
		}
		from, k := d.place(extends), key{"services", name.Value, "extends"}
		file, base := textOf(extends, "file"), textOf(extends)+textOf(extends, "service")
		var model any
		for _, other := range included {
			if found := section(other, "services")[base]; found != nil && !own[base] {
				model = found
			}
		}
		hidden := fmt.Sprintf("%s%d.%s", hiddenPrefix, r.hidden, base)
		switch r.hidden++; {
		case base == "":
			r.refuseAt(from, k, "names no service; add service: NAME")
		case file != "":
			model = r.base(s, file, base, hidden, from, k)
		case model != nil:
			r.bases[hidden] = base
		case !own[base]:
			r.refuseAt(from, k, "this file has no service %s; %s", base, suggest(base, sorted(own), "add file: PATH"))
		case r.extendsItself(name.Value, base):
			r.refuseAt(from, k, "%s leads back to %s, or through more than %d services; remove one extends", base, name.Value, maxDepth)
		default:
			r.bases[name.Value] = base
			continue
		}
		var node yaml.Node
		if remove(service, "extends"); model == nil || node.Encode(model) != nil {
			r.dropped[key{"services", name.Value, "image"}.id()] = true
			continue
		}
		r.bases[name.Value] = hidden
		service.Content = append(service.Content, scalar("extends"), scalar(hidden))
		bases = append(bases, scalar(hidden), r.expand(d, &node))
	}
	// compose-go copies a base into each service that extends it.
	for name := range own {
		for base, depth := r.bases[name], 0; own[base] && depth < maxDepth && r.withinBounds(); base, depth = r.bases[base], depth+1 {
			r.expand(d, child(services, base))
		}
	}
	return bases
}

func (r *reader) extendsItself(name, base string) bool {
	for range maxDepth {
		if base == "" || base == name {
			break
		}
		base = r.bases[base]
	}
	return base != ""
}

// base returns the model of one service of another file, or nil. Its locations are recorded under
// the hidden name.
func (r *reader) base(outer scope, file, name, hidden string, from place, k key) (model any) {
	path := absolute(outer.dir, file)
	if !r.enter(path+"\x00"+name, file, from, k) {
		return nil
	}
	defer r.leave()
	var documents []document
	if r.baseFiles[path] == nil {
		r.baseFiles[path] = r.documents([]string{path}, from)
	}
	for _, d := range r.baseFiles[path] {
		service := child(d.root, "services", name)
		if service == nil {
			continue
		}
		service = r.expand(d, service)
		// A base in the same file is read like one in another, so that its name stays hidden.
		if extends := child(service, "extends"); extends != nil && textOf(extends, "file") == "" {
			if extends.Kind == yaml.ScalarNode {
				extends.Kind, extends.Tag, extends.Style = yaml.MappingNode, "", 0
				extends.Content, extends.Value = mapping("service", scalar(extends.Value)).Content, ""
			}
			extends.Content = append(extends.Content, scalar("file"), scalar(strings.ReplaceAll(path, "$", "$$")))
		}
		d.root = mapping("services", mapping(hidden, service))
		documents = append(documents, d)
	}
	if len(documents) == 0 && !r.incomplete {
		r.refuseAt(from, k, "%s has no service %s; correct the name", file, name)
	}
	r.merge(scope{dir: filepath.Dir(path), env: outer.env}, documents, true, func(merged map[string]any) error {
		model = section(merged, "services")[hidden]
		return nil
	})
	return model
}
