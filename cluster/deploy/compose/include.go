package compose

import (
	"cmp"
	"maps"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v4"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

var remote = lazyregexp.New(`^([a-z][a-z0-9+]+://|git@|github\.com/)`)

// enter reports whether a reference to another file may be followed; link identifies it in cycles.
// If so, the caller must call leave.
func (r *reader) enter(link, name string, from place, k key) bool {
	switch {
	case remote.MatchString(name):
		r.refuseAt(from, k, "files are not fetched from Git or a registry; download it, and give its path")
	case slices.Contains(r.open, link):
		r.refuseAt(from, k, "%s leads back to this file; remove one of the references", name)
	case len(r.open) > maxDepth:
		r.refuseAt(from, k, "files refer to each other more than %d levels deep; merge some of them", maxDepth)
	case !r.incomplete:
		r.open = append(r.open, link)
		return true
	}
	r.incomplete = true
	return false
}

func (r *reader) leave() { r.open = r.open[:len(r.open)-1] }

// include removes a document's include key, and returns the models of the included projects,
// without definitions that are identical to earlier ones.
func (r *reader) include(s scope, d document, earlier []map[string]any) (models []map[string]any) {
	list, k := remove(d.root, "include"), key{"include"}
	if list == nil || list.Tag == "!!null" {
		return nil
	}
	if list.Kind != yaml.SequenceNode {
		r.refuseAt(d.place(list), k, "must be a list; begin each file with -")
		return nil
	}
	for _, item := range list.Content {
		var raw any
		var entry types.IncludeConfig
		from := d.place(item)
		if item.Kind == yaml.ScalarNode {
			item = mapping("path", item)
		}
		err := library(func() error { return cmp.Or(item.Decode(&raw), loader.Transform(raw, &entry)) })
		for name := range pairs(item) {
			if known := childKeys(k); !slices.Contains(known, name.Value) && !strings.HasPrefix(name.Value, "x-") {
				r.refuseAt(d.place(name), k.at(name.Value), "is not a Compose key; %s", suggest(name.Value, known, "remove it"))
			}
		}
		if err != nil || len(entry.Path) == 0 {
			r.refuseAt(from, k, "names no file; give a path, or a mapping with path")
			continue
		}
		if r.tooLong(absolute(s.dir, entry.ProjectDirectory)) || r.tooLong(absolute(s.dir, entry.Path[0])) {
			r.refuseAt(from, k, pathTooLong)
			continue
		}
		if !r.enter(absolute(s.dir, entry.Path[0]), entry.Path[0], from, k) {
			continue
		}
		inner := r.includedScope(s, entry, from)
		r.merge(inner, r.documents(inner.files, from), false, func(model map[string]any) error {
			if _, err := r.typed(inner, model); err != nil {
				return err
			}
			models = append(models, imported(model, slices.Concat(earlier, models)))
			return nil
		})
		r.leave()
	}
	return models
}

func (r *reader) includedScope(outer scope, entry types.IncludeConfig, from place) (s scope) {
	for _, path := range entry.Path {
		s.files = append(s.files, absolute(outer.dir, path))
	}
	s.dir = absolute(outer.dir, cmp.Or(entry.ProjectDirectory, filepath.Dir(s.files[0])))
	envFiles := r.defaultEnvFile(s.dir)
	if len(entry.EnvFile) > 0 {
		envFiles = nil
	}
	for _, path := range entry.EnvFile {
		envFiles = append(envFiles, absolute(outer.dir, path))
	}
	s.env = r.withEnvFiles(outer.env, envFiles, from)
	return s
}

// imported returns the definitions of an included model that no earlier one has.
func imported(model map[string]any, earlier []map[string]any) map[string]any {
	maps.DeleteFunc(model, func(kind string, _ any) bool { return kind == "name" || strings.HasPrefix(kind, "x-") })
	for name := range section(model, "configs") {
		if config := section(section(model, "configs"), name); config["content"] != nil {
			delete(config, "environment") // it is resolved, and both together are invalid
		}
	}
	for kind := range model {
		maps.DeleteFunc(section(model, kind), func(name string, value any) bool {
			return slices.ContainsFunc(earlier, func(other map[string]any) bool {
				return value != nil && reflect.DeepEqual(section(other, kind)[name], value)
			})
		})
	}
	return model
}
