package agent

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/egress"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// npmSpec matches a registry package with an optional version, range or tag.
var npmSpec = lazyregexp.New(`^(@[a-z0-9][\w.-]*/)?[a-z0-9][\w.-]*(@[\w.^~+-]+)?$`)

// A failFunc reports a problem with the value at a path of the file, such as apis[0].host.
type failFunc func(path string, cause any)

// check reports each problem of a decoded file.
func (s *spec) check(fail failFunc) {
	if s.Package != "" && !npmSpec.MatchString(s.Package) {
		fail("package", fmt.Sprintf("%q is not an npm package; write one such as my-agent or \"@scope/agent@1.2.3\"", s.Package))
	}
	checkCommand(fail, "command", s.Command, "[my-agent, --yes]")
	hasField := func(word string) bool { return strings.Contains(word, promptField) }
	if example := `[my-agent, --yes, "{prompt}"]`; checkCommand(fail, "prompt", s.Prompt, example) && !slices.ContainsFunc(s.Prompt, hasField) {
		fail("prompt", "no argument takes the prompt; write a list such as "+example)
	}
	keys := s.checkAPIs(fail)
	for i, host := range s.Hosts {
		if path := fmt.Sprintf("hosts[%d]", i); host == ccloudvm.EgressAny || host == ccloudvm.EgressNone {
			fail(path, fmt.Sprintf("%q is not a host; list only the hosts that the agent needs", host))
		} else if err := egress.CheckEntry(s.Hosts, i); err != nil {
			fail(path, err)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(s.Env)) {
		if checkVariable(fail, "env."+name, name); slices.Contains(keys, name) {
			fail("env."+name, "this file holds no keys; remove the entry, and export the variable on the host")
		}
	}
	for i, name := range s.Copy {
		checkPath(fail, fmt.Sprintf("copy[%d]", i), name)
	}
	for _, name := range slices.Sorted(maps.Keys(s.Settings)) {
		checkPath(fail, "settings."+name, name)
		if f, ok := formats[filepath.Ext(name)]; !ok {
			fail("settings."+name, "the format is unknown; name a .json, .jsonc or .toml file, or list the file under copy")
		} else if _, err := f.parse([]byte(s.Settings[name].Set)); err != nil {
			fail("settings."+name+".set", fmt.Sprintf("the text is not valid %s (%v); write it as in the file itself", f.name, err))
		}
	}
}

// checkAPIs returns the key variables of all APIs.
func (s *spec) checkAPIs(fail failFunc) (keys []string) {
	for i, api := range s.APIs {
		path := fmt.Sprintf("apis[%d]", i)
		if len(api.Keys) == 0 || api.Host == "" {
			fail(path, "an API needs keys and a host; write {keys: [API_KEY], host: api.example.com}")
		} else if err := checkHost(api.Host); err != nil {
			fail(path+".host", err)
		}
		for j, name := range api.Keys {
			at := fmt.Sprintf("%s.keys[%d]", path, j)
			if checkVariable(fail, at, name); slices.Contains(keys, name) {
				fail(at, name+" is listed twice; remove one")
			}
			keys = append(keys, name)
		}
		if api.BaseURL != "" {
			checkVariable(fail, path+".base_url_variable", api.BaseURL)
		}
	}
	return keys
}

func checkHost(host string) error { return egress.Secret{Name: "KEY", Hosts: []string{host}}.Check() }

func checkCommand(fail failFunc, path string, words []string, example string) (ok bool) {
	switch {
	case len(words) == 0 || words[0] == "":
		fail(path, "the command is missing; write a list such as "+example)
	case strings.ContainsAny(words[0], " \t\n"):
		fail(path, "no shell splits the command; write a list such as "+example)
	default:
		return true
	}
	return false
}

// checkVariable does not quote the name, which may be a key that was pasted by mistake.
func checkVariable(fail failFunc, path, name string) {
	if !egress.IsVariable(name) {
		fail(path, "this is not the name of a variable; write one such as MY_VARIABLE, without $ or a value")
	}
}

func checkPath(fail failFunc, path, name string) {
	if !filepath.IsLocal(name) || filepath.Clean(name) == "." || name[0] == '~' || name[0] == '$' {
		fail(path, fmt.Sprintf("%q is not relative to the home directory; write a path such as .my-agent/config.json", name))
	}
}
