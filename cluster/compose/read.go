package compose

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v4"

	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// Bounds of a project.
const (
	maxReads = 5000     // of files; one that is named twice counts twice
	maxBytes = 32 << 20 // of all those
	maxDepth = 32       // of include and extends

	maxServices = 1000
	maxPorts    = 8192 // in ranges, of which compose-go makes single ports
)

// hiddenPrefix begins the names of the services that stand for a base from another file.
const hiddenPrefix = "ciao.base."

// reader opens the files of a project and hands them to compose-go, which merges, validates and
// normalizes them. It follows include and extends itself, because compose-go would open those files
// without bounds, encodings or lines.
type reader struct {
	*report
	ctx      context.Context
	options  Options
	named    string // Docker's name of the project
	identity Identity
	// incomplete says that a file is unusable, so that checking the rest would mislead.
	incomplete bool

	open                                           []string // the chain of include and extends
	reads, bytes, values, expansion, hidden, ports int
	baseFiles                                      map[string][]document // that extends has named, by path
}

// source is a project as Docker Compose sees it.
type source struct {
	*types.Project                // with the services of all profiles
	written        map[string]any // the merged files, without defaults
	active         map[string]bool
}

func newReader(ctx context.Context, options Options) *reader {
	return &reader{ctx: ctx, options: options, baseFiles: map[string][]document{}, report: &report{
		workingDir: options.WorkingDir,
		places:     map[string]place{},
		bases:      map[string]string{},
		anchored:   map[string]string{},
		broken:     map[place]bool{},
		dropped:    map[string]bool{},
	}}
}

// project reads the whole project. It returns nil if the problems so far leave nothing to check.
func (r *reader) project() (*source, error) {
	s, err := r.find()
	if err != nil {
		return nil, err
	}
	r.places[""] = place{file: r.shown(s.files[0])}
	documents := r.documents(s.files, place{})
	if err := r.identify(s, documents); err != nil {
		return nil, err
	}
	s.env["COMPOSE_PROJECT_NAME"], r.open = r.named, slices.Clone(s.files)
	var found source
	r.merge(s, documents, false, func(model map[string]any) (err error) {
		found.written = model
		found.Project, err = r.typed(s, model)
		return err
	})
	if r.incomplete {
		return nil, nil
	}
	if len(found.Services) > maxServices {
		r.refuse(key{"services"}, "must be at most %d; split the project", maxServices)
		return nil, nil
	}
	found.active = r.selectServices(found.Project)
	for _, name := range sorted(found.active) {
		service := found.Services[name]
		r.resolveEnvironment(&service, s.env)
		found.Services[name] = service
	}
	return &found, nil
}

// merge has compose-go merge documents, and passes the model to use. If either fails, it reports
// and drops the values that are to blame, and tries again. A base is only part of a service.
func (r *reader) merge(s scope, documents []document, base bool, use func(model map[string]any) error) {
	included := make([][]map[string]any, len(documents))
	var all []map[string]any
	for n, d := range documents {
		r.interpolate(d, d.root, nil, s.env)
		r.boundPorts(d)
		included[n] = r.include(s, d, all)
		all = append(all, included[n]...)
		bases := r.extend(s, d, included[n])
		if r.index(d, d.root, nil); bases != nil {
			services := child(d.root, "services")
			services.Content = append(services.Content, bases...)
		}
	}
	try := func() error {
		var files []types.ConfigFile
		for n, d := range documents {
			for _, model := range included[n] {
				files = append(files, types.ConfigFile{Filename: d.file, Content: []byte{}, Config: clone(model)})
			}
			files = append(files, configFile(d.file, d.root))
		}
		model, err := r.model(s, files, base)
		if err != nil {
			return err
		}
		return use(model)
	}
	if !r.withinBounds() || r.incomplete || try() == nil {
		return
	}
	for _, d := range documents {
		r.blame(s, d, d.root, nil)
	}
	if err := try(); err != nil {
		if r.incomplete = true; len(r.problems) == 0 {
			r.refuseAt(r.placeOfError(err), nil, "%s", explain(err, nil))
		}
	}
}

func configFile(name string, root *yaml.Node) types.ConfigFile {
	content, err := yaml.Marshal(root)
	if err != nil {
		content = []byte("[]") // which compose-go refuses
	}
	return types.ConfigFile{Filename: name, Content: content}
}

func (r *reader) loaderOptions(o *loader.Options) {
	o.SetProjectName(r.named, true)
	o.Interpolate.Substitute = func(text string, _ template.Mapping) (string, error) { return text, nil }
	o.Profiles, o.MaxNodeVisits = []string{"*"}, 4*yamlfile.MaxValues
	o.SkipInclude, o.SkipNormalization = true, true
	// These stop at the first problem, and do not know its line.
	o.SkipConsistencyCheck, o.SkipResolveEnvironment, o.SkipResolveLabels = true, true, true
}

// model merges files whose variables are substituted already.
func (r *reader) model(s scope, files []types.ConfigFile, base bool) (model map[string]any, err error) {
	if err := r.ctx.Err(); err != nil {
		return nil, err
	}
	// compose-go refuses a model without any key.
	files = append(files, types.ConfigFile{Content: []byte{}, Config: map[string]any{"x-": true}})
	_, err = library(func() (err error) {
		details := types.ConfigDetails{WorkingDir: s.dir, ConfigFiles: files, Environment: s.env}
		model, err = loader.LoadModelWithContext(r.ctx, details, r.loaderOptions, func(o *loader.Options) { o.SkipDefaultValues = base })
		return err
	})
	maps.DeleteFunc(section(model, "services"), func(name string, _ any) bool { return !base && strings.HasPrefix(name, hiddenPrefix) })
	return model, err
}

// typed normalizes and decodes a copy of a model.
func (r *reader) typed(s scope, model map[string]any) (project *types.Project, err error) {
	_, err = library(func() (err error) {
		details := types.ConfigDetails{WorkingDir: s.dir, Environment: s.env}
		model = clone(model)
		model["name"] = r.named
		if model, err = loader.Normalize(model, s.env); err == nil {
			project, err = loader.ModelToProject(model, loader.ToOptions(&details, []func(*loader.Options){r.loaderOptions}), details)
		}
		return err
	})
	return project, err
}

var remote = regexp.MustCompile(`^([a-z][a-z0-9+]+://|git@|github\.com/)`)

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

// include removes a document's include, and returns the models of the projects that it names,
// without what earlier ones define in the same way.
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
		_, err := library(func() error { return cmp.Or(item.Decode(&raw), loader.Transform(raw, &entry)) })
		for name := range pairs(item) {
			if known := childKeys(k); !slices.Contains(known, name.Value) && !strings.HasPrefix(name.Value, "x-") {
				r.refuseAt(d.place(name), k.at(name.Value), "is not a Compose key; %s", suggest(name.Value, known, "remove it"))
			}
		}
		if err != nil || len(entry.Path) == 0 {
			r.refuseAt(from, k, "names no file; give a path, or a mapping with path")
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
	envFiles := defaultEnvFile(s.dir)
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

// base returns the model of one service of another file, or nil. Its places get the hidden name.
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

// section returns a mapping of a model, or nil.
func section(model map[string]any, name string) map[string]any {
	found, _ := model[name].(map[string]any)
	return found
}

// clone copies a model, because compose-go changes what it is given.
func clone[T any](model T) T {
	switch value := any(model).(type) {
	case map[string]any:
		copied := make(map[string]any, len(value))
		for name, item := range value {
			copied[name] = clone(item)
		}
		return any(copied).(T)
	case []any:
		copied := make([]any, len(value))
		for n, item := range value {
			copied[n] = clone(item)
		}
		return any(copied).(T)
	}
	return model
}

func sorted[M ~map[string]V, V any](m M) []string { return slices.Sorted(maps.Keys(m)) }
