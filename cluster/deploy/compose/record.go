package compose

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/textfile"
)

// Source returns everything that an upload needs to translate the project in the same way, without
// the values of secrets. It covers the whole project even if Options.Services has selected a part,
// and also the profiles whose services all exist already. exists takes names in the cluster.
func (p *Project) Source(exists func(service string) bool) cluster.SourceContent {
	return p.source(exists)
}

// usage records how a project has used variables and env files.
type usage struct {
	recordedAs  map[string]string // the path in the record of each text file, which differs for a stream
	main        []string          // the Compose files, as paths in the record
	dotEnv      []string          // the files with the project's variables; later ones take precedence
	envFiles    map[string]bool   // by path in the record: whether its variables can feed a secret
	referenced  map[string]bool   // variables that any file refers to
	substituted map[string]bool   // variables that the Compose files refer to
}

func (r *reader) sourceOf(from *source, known existing, exists func(string) bool) cluster.SourceContent {
	profiles := r.deployedProfiles(from, exists)
	r.readRest(from, known, profiles)
	withheld := r.withholdVariables(from)
	dir := r.identity.Directory
	r.storeFolders(dir)
	content := r.record.Source(dir, r.main)
	content.Project, content.Profiles, content.Variables = r.named, profiles, r.usedVariables(from, withheld)
	if !slices.Equal(r.dotEnv, r.defaultEnvFile(dir)) {
		for _, path := range r.dotEnv {
			content.EnvFiles = append(content.EnvFiles, machine.NameIn(dir, r.recordedAs[path]))
		}
	}
	content.Home = filepath.ToSlash(r.machine.Home())
	return content
}

// deployedProfiles returns the profiles of the options, and those that earlier deployments have
// started. It returns nil if the project's variables select them all.
func (r *reader) deployedProfiles(from *source, exists func(string) bool) []string {
	given, names := r.profiles(from.Project), from.clusterNames()
	complete := map[string]bool{}
	for name, s := range from.Services {
		for _, profile := range s.Profiles {
			before, seen := complete[profile]
			complete[profile] = (before || !seen) && (from.active[name] || exists(names[name]))
		}
	}
	all := slices.Clone(given)
	for _, profile := range sorted(complete) {
		adds := func(s types.ServiceConfig) bool { return slices.Contains(s.Profiles, profile) && !s.HasProfile(all) }
		if complete[profile] && slices.ContainsFunc(slices.Collect(maps.Values(from.Services)), adds) {
			all = append(all, profile)
		}
	}
	if len(r.options.Profiles) == 0 && len(all) == len(given) {
		return nil
	}
	return slices.Compact(slices.Sorted(slices.Values(all)))
}

// readRest reads the files of the services that the source covers, and that were not selected.
// Their problems do not concern this deployment.
func (r *reader) readRest(from *source, known existing, profiles []string) {
	rest, whole := *r, *from
	rest.report, whole.active = r.report.fork(), maps.Clone(from.active)
	profiles = slices.Concat(profiles, r.profiles(from.Project))
	for _, name := range sorted(from.Services) {
		if s := from.Services[name]; !whole.active[name] && s.HasProfile(profiles) {
			whole.active[name] = true
			rest.resolveEnvironment(&s, from.Environment)
		}
	}
	if len(whole.active) > len(from.active) {
		translate(rest.report, &whole, known)
	}
}

// usedVariables returns the variables of the user's environment on which the translation depends.
func (r *reader) usedVariables(from *source, withheld map[string]bool) (used map[string]string) {
	environ, names := types.NewMapping(r.options.Environ), maps.Clone(r.referenced)
	names["COMPOSE_PROFILES"], names["COMPOSE_DISABLE_ENV_FILE"], names[EnvProxy] = true, true, true
	for _, c := range from.Configs {
		names[c.Environment] = true
	}
	for _, s := range from.Services { // compose-go has filled in the variables that have no value
		for name, value := range s.Environment { // an upload builds nothing, so it needs no build arguments
			names[name] = names[name] || value != nil && *value == environ[name]
		}
	}
	used = map[string]string{}
	for name, value := range environ {
		if withheld[name] {
			used[name] = cluster.Withheld
		} else if names[name] && name != "COMPOSE_PROJECT_NAME" {
			used[name] = value
		}
	}
	return used
}

var (
	// assignment finds a name and its value. Its first branch keeps a comment within one line.
	assignment        = lazyregexp.New(`#[^\n=]*?([\w.-]+)=(.*)|#.*|([\w.\[\]-]+)[ \t]*[=:][ \t]*("(?:\\(?s:.)|[^"\\])*"|'(?:\\(?s:.)|[^'\\])*'|.*)`)
	variableReference = lazyregexp.New(`\$\{?(\w+)`)
)

// withholdVariables removes the values of secrets from the recorded env files, and returns the
// names of their variables. Those include the variables that only serve to compose such a value.
func (r *reader) withholdVariables(from *source) map[string]bool {
	texts, parts := map[string]string{}, map[string][]string{}
	for path, feeds := range r.envFiles {
		data, _ := r.record.Content(path)
		texts[path], _ = textfile.Decode(data) // it has been decoded before
		for _, found := range assignment.FindAllStringSubmatch(texts[path], -1) {
			for _, part := range variableReference.FindAllStringSubmatch(found[4], -1) {
				if feeds && r.referenced[part[1]] && !r.substituted[part[1]] {
					parts[found[3]] = append(parts[found[3]], part[1])
				}
			}
		}
	}
	withheld, queue := map[string]bool{}, []string(nil)
	for _, secret := range from.Secrets {
		queue = append(queue, secret.Environment)
	}
	for ; len(queue) > 0; queue = queue[1:] {
		if name := queue[0]; name != "" && !withheld[name] {
			withheld[name], queue = true, append(queue, parts[name]...)
		}
	}
	for path, text := range texts {
		var edited strings.Builder
		done := 0
		for _, at := range assignment.FindAllStringSubmatchIndex(text, -1) {
			if at[2] < 0 {
				at = at[4:] // it is not in a comment
			}
			if at[2] < 0 {
				continue
			}
			name, value := text[at[2]:at[3]], text[at[4]:at[5]]
			// The env file of a service may use the name for another value.
			if withheld[name] && (r.envFiles[path] || from.Environment[name] != "" && strings.Contains(value, from.Environment[name])) {
				edited.WriteString(text[done:at[4]] + cluster.Withheld)
				done = at[5]
			}
		}
		if done > 0 {
			r.record.Withhold(path, []byte(edited.String()+text[done:]))
		}
	}
	return withheld
}

// storeFolders records the content of an upload's mounted folders and large files, for as long as
// the source stays within its bound. A folder with a secret is left out.
func (r *reader) storeFolders(dir string) {
	if r.upload == nil {
		return
	}
	const reserve = 64 << 10 // for the variables
	stored := r.record.Source(dir, r.main)
	room := cluster.MaxSourceBytes - reserve - stored.Size()
	for _, mounted := range stored.Files {
		path := r.upload.Path(mounted.Name)
		if mounted.Omitted == "" || mounted.Omitted == cluster.OmittedEmpty || r.upload.Omitted(path) != "" {
			continue
		}
		files := r.upload.Files(path)
		secret := slices.ContainsFunc(files, func(f cluster.SourceFile) bool {
			return r.record.Withholds(r.upload.Path(f.Name)) || r.unstored[r.upload.Path(f.Name)]
		})
		size := cluster.SourceContent{Files: files}.Size()
		if secret || size > room || len(files) == 0 {
			continue
		}
		room -= size
		r.record.Remove(path)
		for _, f := range files {
			r.record.Add(r.upload.Path(f.Name), f.Content, f.Mode)
		}
	}
}

// recordPaths records the mounted paths that have content, for all services, because the names and
// the sharing of volumes depend on them all. It withholds the files of all secrets.
func (t *translator) recordPaths() {
	for path, host := range t.hostPaths {
		switch {
		case host.err != nil:
		case host.kind == regularFile:
			t.record.Omit(path, cluster.OmittedFile, host.info.Size())
		case host.kind == fullFolder:
			t.record.Omit(path, cluster.OmittedFolder, 0)
		case host.kind == emptyFolder:
			t.record.Omit(path, cluster.OmittedEmpty, 0)
		}
	}
	secrets := map[string]bool{}
	for _, secret := range t.Secrets {
		secrets[secret.File] = true
	}
	for _, m := range t.allMounts() {
		if secret := isSecret(m); secret && t.size(m) >= 0 {
			secrets[m.Source] = true
		} else if secret && m.Type == types.VolumeTypeBind && t.upload != nil {
			for _, f := range t.upload.Files(m.Source) {
				t.unstored[t.upload.Path(f.Name)] = true
			}
		}
	}
	for path := range secrets {
		if info, err := t.machine.Stat(path); path != "" && err == nil && info.Mode().IsRegular() {
			t.record.Withhold(filepath.Clean(path), []byte(cluster.Withheld))
		}
	}
}
