package compose

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v4"

	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// Bounds of a project.
const (
	maxReads = 5000     // of files; one that is named twice counts twice
	maxBytes = 32 << 20 // of all those
	maxDepth = 32       // of include and extends

	maxServices = 1000
	maxPorts    = 8192 // in ranges, of which compose-go makes single ports

	// maxExpansion bounds the bytes that substitution scans and produces. Variables that refer to
	// each other can double at each line.
	maxExpansion = 16 << 20

	// An upload is translated by a server that tenants share, so it has lower bounds.
	maxUploadValues    = 50_000
	maxUploadMounts    = 1000
	maxUploadExpansion = 2 << 20
)

// reader opens the files of a project and hands them to compose-go, which merges, validates and
// normalizes them. It follows include and extends itself, because compose-go would open those files
// without bounds, encodings or lines.
type reader struct {
	*report
	usage
	ctx      context.Context
	options  Options
	named    string // Docker's name of the project
	identity Identity
	// incomplete means that a file is unusable, so further checks would give misleading errors.
	incomplete bool

	maxValues, maxExpansion int

	open                                           []string // the chain of include and extends
	reads, bytes, values, expansion, hidden, ports int
	baseFiles                                      map[string][]document // that extends has named, by path
}

// source is a project as Docker Compose sees it.
type source struct {
	*types.Project                // with the services of all profiles
	written        map[string]any // the merged files, without defaults
	active         map[string]bool
	noDeps         bool   // active services may depend on inactive ones
	proxySetting   string // the value of EnvProxy
}

func newReader(ctx context.Context, options Options) *reader {
	r := &reader{ctx: ctx, options: options, baseFiles: map[string][]document{}, maxValues: yamlfile.MaxValues, maxExpansion: maxExpansion}
	r.usage = usage{recordedAs: map[string]string{}, envFiles: map[string]bool{}, referenced: map[string]bool{}, substituted: map[string]bool{}}
	r.report = &report{
		machine:    cmp.Or(options.Machine, machine.Local()),
		record:     new(machine.Record),
		texts:      map[string]bool{},
		unstored:   map[string]bool{},
		workingDir: options.WorkingDir,
		places:     map[string]place{},
		bases:      map[string]string{},
		anchored:   map[string]string{},
		absolutes:  map[string]bool{},
		relatives:  map[place]bool{},
		broken:     map[place]bool{},
		dropped:    map[string]bool{},
	}
	if r.upload, _ = r.machine.(*machine.Upload); r.upload != nil {
		r.maxValues, r.maxExpansion = maxUploadValues, maxUploadExpansion
	}
	return r
}

// project reads the whole project. It returns nil if the problems so far leave nothing to check.
func (r *reader) project() (*source, error) {
	s, err := r.find()
	if err != nil {
		return nil, err
	}
	r.places[""] = place{file: r.shown(s.files[0])}
	documents := r.documents(s.files, place{})
	for _, path := range s.files {
		r.main = append(r.main, r.recordedAs[path])
	}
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
	found.active, found.noDeps = r.selectServices(found.Project), r.options.NoDeps && len(r.options.Services) > 0
	for _, name := range sorted(found.active) {
		service := found.Services[name]
		r.resolveEnvironment(&service, s.env)
		found.Services[name] = service
	}
	return &found, nil
}

// merge merges documents with compose-go, and passes the model to use. If either step fails, it
// reports and drops the offending values, and tries again. With base, the model may be a partial
// service.
func (r *reader) merge(s scope, documents []document, base bool, use func(model map[string]any) error) {
	included := make([][]map[string]any, len(documents))
	var all []map[string]any
	for n, d := range documents {
		r.interpolate(d, d.root, nil, s.env)
		r.boundPorts(d)
		markEmptyAddresses(d)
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
				files = append(files, types.ConfigFile{Filename: anyFile, Content: []byte{}, Config: clone(model)})
			}
			files = append(files, configFile(d.root))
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

func configFile(root *yaml.Node) types.ConfigFile {
	content, err := yaml.Marshal(root)
	if err != nil {
		content = []byte("[]") // which compose-go refuses
	}
	return types.ConfigFile{Filename: anyFile, Content: content}
}

func (r *reader) loaderOptions(o *loader.Options) {
	o.SetProjectName(r.named, true)
	o.Interpolate.Substitute = func(text string, _ template.Mapping) (string, error) { return text, nil }
	o.Profiles, o.MaxNodeVisits = []string{"*"}, 4*yamlfile.MaxValues
	o.SkipInclude, o.SkipNormalization = true, true
	o.ResolvePaths, o.ResourceLoaders = false, []loader.ResourceLoader{noFiles{}}
	// These steps stop at the first problem, and report no line number.
	o.SkipConsistencyCheck, o.SkipResolveEnvironment, o.SkipResolveLabels = true, true, true
}

// model merges files whose variables are substituted already.
func (r *reader) model(s scope, files []types.ConfigFile, base bool) (model map[string]any, err error) {
	if err := r.ctx.Err(); err != nil {
		return nil, err
	}
	// compose-go refuses a model without any key.
	files = append(files, types.ConfigFile{Content: []byte{}, Config: map[string]any{"x-": true}})
	err = library(func() (err error) {
		details := types.ConfigDetails{WorkingDir: s.dir, ConfigFiles: files, Environment: s.env}
		model, err = loader.LoadModelWithContext(r.ctx, details, r.loaderOptions, func(o *loader.Options) { o.SkipDefaultValues = base })
		if err != nil {
			return err
		}
		return resolvePaths(model, s.dir, r.machine.Home())
	})
	maps.DeleteFunc(section(model, "services"), func(name string, _ any) bool { return !base && strings.HasPrefix(name, hiddenPrefix) })
	return model, err
}

// typed normalizes and decodes a copy of a model.
func (r *reader) typed(s scope, model map[string]any) (project *types.Project, err error) {
	err = library(func() (err error) {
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
