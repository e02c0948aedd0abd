package workload

import (
	"errors"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
)

// level is one file of a chain of inheritance, its spec parsed.
type level struct {
	source  Source
	spec    ccloudvm.Spec
	project projectKey
	origins map[string]Position // where each field was written, by path
	config  document            // the cloud-config, not yet expanded

	warnings Problems
}

// parseLevel reads one file up to its cloud-config, whose template needs what the whole chain says.
// With an error in its spec, the level has what could be read.
func parseLevel(src Source, ws *Workspace) (*level, error) {
	specDoc, configDoc, err := split(src)
	if err != nil {
		return nil, err
	}
	l := &level{source: src}
	l.config, l.warnings = protect(configDoc, Functions())
	if specDoc.empty {
		if configDoc.plain {
			l.spec.Inherits = DefaultWorkload
		}
		return l, nil
	}
	expanded, err := expand(specDoc, src.sees(ws), nil)
	if err != nil {
		return l, err
	}
	return l, l.parseSpec(expanded)
}

// parseConfigAlone reads a file that is a cloud-config and nothing else.
func parseConfigAlone(src Source) (*level, error) {
	spec, config, err := split(src)
	if err != nil {
		return nil, err
	}
	if !config.plain {
		return nil, Problems{{Position{src.Origin, max(1, spec.line), 1}, "",
			"this is a workload; expected a cloud-config, which begins with #cloud-config"}}
	}
	l := &level{source: src}
	l.config, l.warnings = protect(config, Functions())
	return l, nil
}

// render makes the cloud-config of one file.
func (l *level) render(ws *Workspace) (*cloudConfig, error) {
	if l.config.empty {
		return &cloudConfig{}, nil
	}
	expanded, err := expand(l.config, l.source.sees(ws).forTemplates(), Functions())
	if err != nil {
		return nil, err
	}
	config, err := parseCloudConfig(expanded)
	if !l.config.strict || config == nil {
		return config, err
	}
	misspelt, _ := unknownKeys(config)
	var problems Problems
	errors.As(err, &problems)
	return config, slices.Concat(config.twice, misspelt, problems).err()
}

// passedOver warns of keys that nobody reads.
func (l *level) passedOver(ws *Workspace) Problems {
	config, err := l.render(ws)
	if err != nil {
		return nil // whoever renders it for an instance will say so
	}
	misspelt, others := unknownKeys(config)
	return slices.Concat(config.twice, misspelt, others)
}

// specFile is the form of a spec document.
type specFile struct {
	// with `1`, unknown keys are errors, and templates use `${{ … }}`; without it, the file has the
	// format of the original ccloudvm; required in `ccloudvm.yaml`
	Version int `json:"version"`
	ccloudvm.Spec
	// what `ccloudvm up` does; it is not inherited, and `ccloudvm create` ignores it
	Project projectKey `json:"project"`
}

// parseSpec decodes a spec document and reports all its problems at once. Keys that are not known
// are problems in files that say `version: 1`; in those of the original format, which had more keys
// and ignored all others, they are warnings.
func (l *level) parseSpec(doc rendered) error {
	body, err := parseYAML(doc)
	if err != nil || body == nil {
		return err
	}
	body.EndBlocks()
	var file specFile
	places, err := body.Decode(&file)
	l.origins = doc.origins(places)
	unknown, problems := doc.problems(err)
	if file.Version != 0 && file.Version != 1 {
		problems.add(l.origins["version"], "version", "must be 1, not %d", file.Version)
	}
	for field, value := range map[string]int{"vm.mem_mib": file.VM.MemMiB, "vm.cpus": file.VM.CPUs, "vm.disk_gib": file.VM.DiskGiB} {
		// which means elsewhere that nothing was said
		if at, written := l.origins[field]; written && value == 0 && err == nil {
			problems.add(at, field, "must be greater than 0")
		}
	}
	l.spec, l.project = file.Spec, file.Project
	l.normalize(&l.spec)
	problems = slices.Concat(problems, l.beyond(problems, len(unknown) > 0), l.checkProject())
	if file.Version == 0 && len(problems) == 0 {
		l.warnings = append(unknown, l.warnings...)
		return nil
	}
	return slices.Concat(unknown, problems).err()
}

// beyond finds values that no machine can have, besides those with problems already. What lacks
// because its key is misspelt is not said twice.
func (l *level) beyond(known Problems, misspelt bool) (more Problems) {
	c := checker{origins: l.origins}
	c.image(complete(l.spec))
	c.machine(complete(l.spec).VM)
	alone := slices.DeleteFunc(c.problems, func(p Problem) bool { return strings.Contains(p.Field, "[") })
	for _, p := range slices.Concat(checkLists(l.spec, l.origins), alone) {
		_, written := l.origins[p.Field]
		said := slices.ContainsFunc(known, func(k Problem) bool { return k.Field != "" && within(p.Field, k.Field) })
		if !said && (written || !misspelt) {
			more = append(more, p)
		}
	}
	return more
}

// within tells whether a path is another one or below it.
func within(path, top string) bool {
	rest, found := strings.CutPrefix(path, top)
	return found && (rest == "" || rest[0] == '.' || rest[0] == '[')
}

func trimSlash(path string) string {
	if len(path) > 1 {
		return path[:1] + strings.TrimRight(path[1:], "/")
	}
	return path
}
