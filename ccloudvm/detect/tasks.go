package detect

import (
	"cmp"
	"io/fs"
	"maps"
	"slices"
	"strings"
)

// miseFiles are in mise's order of precedence.
var miseFiles = []string{".mise.toml", "mise.toml", ".mise/config.toml", "mise/config.toml",
	".config/mise.toml", ".config/mise/config.toml", ".tool-versions"}

var toolAliases = map[string]string{"nodejs": "node", "golang": "go", "npm:pnpm": "pnpm", "npm:yarn": "yarn"}

// mise takes languages and package managers from mise's files, and leaves other tools to mise.
// While one of these files is broken, mise runs no tool, which problem then says.
func (d *detector) mise() (hasDevTask bool, problem string) {
	for _, file := range miseFiles {
		var config struct{ Tools, Tasks map[string]any }
		parser := asTOML(&config)
		if file == ".tool-versions" {
			parser = func(text string) error {
				config.Tools = map[string]any{}
				for _, line := range contentLines(text) {
					words := append(strings.Fields(line), "")
					config.Tools[words[0]] = words[1]
				}
				return nil
			}
		}
		problem = cmp.Or(problem, d.parse(file, parser))
		for _, name := range slices.Sorted(maps.Keys(config.Tools)) {
			tool, versions := cmp.Or(toolAliases[name], name), items(config.Tools[name])
			known := releases[tool] != nil && len(versions) > 0 && !strings.Contains(shortForm(versions[0], "version"), "{{")
			if known {
				d.require(tool, shortForm(versions[0], "version"), file)
			}
			if !known || len(versions) > 1 {
				d.add(installing, ".", "mise install", "")
			}
		}
		hasDevTask = hasDevTask || config.Tasks["dev"] != nil
	}
	return hasDevTask || d.first(".", "mise-tasks/dev", ".mise/tasks/dev") != "", problem
}

// devScript prefers the repository's own start command to the conventions of its languages.
func (d *detector) devScript(hasDevTask bool) {
	var start string
	switch {
	case hasDevTask:
		start = "mise run dev"
	case d.isExecutable("bin/dev") && d.first(".", "bin/dev.cmd") == "": // both belong to an oclif CLI
		start = "bin/dev"
	case d.first(".", "Procfile.dev") != "":
		d.need("uv")
		start = "uvx honcho start -f Procfile.dev"
	default:
		return
	}
	var problem string
	for _, c := range d.commands {
		if c.phase == installing && c.dir == "." {
			problem = cmp.Or(problem, c.leftOut)
		}
	}
	d.commands = slices.DeleteFunc(d.commands, func(c command) bool { return c.phase == serving })
	d.add(serving, ".", start+" &", problem)
}

func (d *detector) isExecutable(name string) bool {
	info, err := fs.Stat(d.files, name)
	return err == nil && info.Mode().IsRegular() && info.Mode()&0o100 != 0
}
