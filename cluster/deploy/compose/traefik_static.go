package compose

import (
	"errors"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/textfile"
)

// traefikStatic is what a project shows of Traefik's static configuration.
type traefikStatic struct {
	hides   bool   // exposedByDefault is false, so services need traefik.enable=true
	unknown string // why the project may not show that setting
}

// These patterns match flags, variables, YAML and TOML alike. If the sources contradict each other,
// the one that hides services counts.
var (
	exposedByDefault = lazyregexp.New(`(?i)exposedbydefault["']?\s*[=:\s]\s*["']?(false|f|0|no|off)\b`)
	staticGuard      = lazyregexp.New(`(?i)(middlewares|constraints)["']?\s*[=:]`)
	dockerProvider   = lazyregexp.New(`(?i)(--|traefik_)providers[._](docker|swarm)`)
	configFileFlag   = lazyregexp.New(`(?i)--configfile[=\s]["']?([^\s"']+)`)
	traefikImage     = lazyregexp.New(`(^|/)traefik([:@]|$)`)
	commentToEnd     = lazyregexp.New(`(?m)(^|\s)#.*`)
)

// maxTraefikReads bounds the files that are read for the static configuration.
const maxTraefikReads = 16

// traefikSettings examines the services that run Traefik, which are usually inactive.
func (t *translator) traefikSettings() traefikStatic {
	if t.static != nil {
		return *t.static
	}
	t.static = new(traefikStatic)
	r := staticReader{t: t}
	found, optsIn := false, false
	for _, name := range sorted(t.Services) {
		s := t.Services[name]
		enabled, _ := strconv.ParseBool(traefikLabelsOf(s)["enable"].value)
		optsIn = optsIn || enabled
		text, isTraefik := r.settingsOf(s)
		if !isTraefik {
			continue
		}
		found, t.static.hides = true, t.static.hides || exposedByDefault.MatchString(text)
		if guard := staticGuard.FindStringSubmatch(text); guard != nil && t.appliesTraefik {
			t.warn(key{"services", name}, "routes do not apply the %s of Traefik's own configuration; if those protect a service, give it routes with `allow` in its x-ciao", strings.ToLower(guard[1]))
		}
	}
	if t.static.unknown = r.unknown; !found && optsIn {
		t.static.unknown = "other services have traefik.enable=true"
	}
	return *t.static
}

// staticReader reads Traefik's files. It does not record them in the project's source, because they
// may hold credentials.
type staticReader struct {
	t       *translator
	reads   int
	unknown string // as in traefikStatic
}

// settingsOf returns a service's arguments, variables and configuration files as one text.
func (r *staticReader) settingsOf(s types.ServiceConfig) (text string, isTraefik bool) {
	text = strings.Join(slices.Concat([]string(s.Entrypoint), s.Command, s.Environment.ToMapping().Values()), "\n")
	named := configFileFlag.FindStringSubmatch(text)
	mountsConfig := func(v types.ServiceVolumeConfig) bool { return hasPrefix(v.Target, "/etc/traefik", "/traefik.") }
	if s.Name != "traefik" && !traefikImage.MatchString(s.Image) && !dockerProvider.MatchString(text) && !slices.ContainsFunc(s.Volumes, mountsConfig) {
		return "", false
	}
	var files []string
	if named != nil {
		files = r.mounted(s, path.Join("/", named[1]))
	}
	for _, dir := range []string{"/etc/traefik", "/root/.config", path.Join("/", s.WorkingDir)} {
		for _, name := range []string{"traefik.toml", "traefik.yaml", "traefik.yml"} {
			files = append(files, r.mounted(s, path.Join(dir, name))...)
		}
	}
	if custom := s.Build != nil || !traefikImage.MatchString(s.Image); len(files) == 0 && (named != nil || custom && !dockerProvider.MatchString(text)) {
		r.unknown = "its configuration may be in the image of " + s.Name
	}
	for _, file := range s.EnvFiles {
		files = append(files, r.read(file.Path, !bool(file.Required) && r.t.upload == nil)...)
	}
	return text + "\n" + commentToEnd.ReplaceAllString(strings.Join(files, "\n"), ""), true
}

// mounted returns the texts that a service's mounts and configs put at a path in its container.
func (r *staticReader) mounted(s types.ServiceConfig, target string) (texts []string) {
	for _, v := range s.Volumes {
		switch rest, covers := strings.CutPrefix(target+"/", path.Clean(v.Target)+"/"); {
		case !covers:
		case v.Type != types.VolumeTypeBind:
			r.unknown = "its configuration may be in a volume of " + s.Name
		case slices.ContainsFunc(r.t.mounts[s.Name], func(m *mount) bool { return m.Target == v.Target && m.grants != nil }):
			r.unknown = "its configuration may be in a granted directory of " + s.Name
		case slices.ContainsFunc(r.t.mounts[s.Name], func(m *mount) bool { return m.Target == v.Target && m.Type == mountUndecided }):
			r.t.static.hides = true // until the next translation, so that this one refuses nothing wrongly
		default:
			_, err := r.t.machine.Stat(v.Source)
			complete := err == nil && (r.t.upload == nil || r.t.upload.Omitted(v.Source) == "")
			texts = append(texts, r.read(filepath.Join(v.Source, rest), complete)...)
		}
	}
	for _, c := range s.Configs {
		switch defined := r.t.Configs[c.Source]; {
		case path.Join("/", c.Target) != target && (c.Target != "" || "/"+c.Source != target):
		case bool(defined.External):
			r.unknown = "the config " + c.Source + " is external"
		case defined.File != "":
			texts = append(texts, r.read(defined.File, false)...)
		default:
			texts = append(texts, defined.Content+r.t.Environment[defined.Environment])
		}
	}
	return texts
}

// read returns the text of a file, or nothing if it cannot be read.
func (r *staticReader) read(file string, optional bool) []string {
	if _, err := r.t.machine.Stat(file); optional && errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if r.reads++; r.reads <= maxTraefikReads {
		data, err := r.t.readFile(file, config.MaxFile)
		if text, malformed := textfile.Decode(data); err == nil && malformed == nil && !machine.IsWithheld(data) {
			return []string{text}
		}
	}
	r.unknown = r.t.shown(file) + " cannot be read"
	return nil
}
