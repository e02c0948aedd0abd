package detect

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

type pyproject struct {
	Project *struct {
		RequiresPython string `toml:"requires-python"`
	}
	BuildSystem map[string]any `toml:"build-system"`
	Groups      map[string]any `toml:"dependency-groups"`
	Tool        struct {
		Poetry struct{ Dependencies map[string]any }
		UV     struct {
			RequiredVersion string `toml:"required-version"`
			Workspace       struct{ Members []string }
		}
	}
}

var (
	baseRequirements = []string{"requirements.txt", "requirements/base.txt"}
	devRequirements  = []string{"requirements-dev.txt", "requirements_dev.txt", "dev-requirements.txt",
		"requirements/dev.txt", "requirements/development.txt", "requirements/local.txt"}
	// pythonRequires finds the version in setup.py or a Pipfile.
	pythonRequires = lazyregexp.New(`(?m)(?:python_requires|^python_version)\s*=\s*["']([^"'{%]+)["']`)
)

func (d *detector) python(dir string) {
	file := path.Join(dir, "pyproject.toml")
	var manifest pyproject
	problem := d.parse(file, asTOML(&manifest))
	d.require("uv", manifest.Tool.UV.RequiredVersion, file)
	problem = cmp.Or(problem, d.versionFiles("python", dir, ".python-version"))
	if manifest.Project != nil {
		d.require("python", manifest.Project.RequiresPython, file)
	}
	d.require("python", shortForm(manifest.Tool.Poetry.Dependencies["python"], "version"), file)
	for _, name := range []string{"setup.py", "Pipfile"} {
		d.require("python", submatch(pythonRequires, d.text(dir, name)), path.Join(dir, name))
	}
	d.nativeLibraries(dir, slices.Concat(baseRequirements, devRequirements, []string{"pyproject.toml", "Pipfile"})...)
	d.workspace(dir, "pyproject.toml", manifest.Tool.UV.Workspace.Members)

	isDjango := strings.Contains(strings.ToLower(d.text(dir, "manage.py")), "django")
	install, venv := d.pythonInstall(dir, manifest), ".venv"
	top := slices.IndexFunc(d.commands, func(c command) bool { return c.dir == "." && strings.HasPrefix(c.text, "uv ") })
	if top >= 0 && (install == "" || d.members[file]) {
		venv = strings.Repeat("../", 1+strings.Count(dir, "/")) + venv
		problem = cmp.Or(problem, d.commands[top].leftOut)
	} else if install != "" || isDjango {
		if !strings.HasPrefix(install, "uv sync") {
			d.add(installing, dir, "test -e .venv/bin/python || uv venv --allow-existing", problem)
		}
		d.add(installing, dir, cmp.Or(install, "uv pip install django"), problem)
		d.keepInGuest(path.Join(dir, venv))
	} else {
		return
	}
	d.serve("python", dir, venv, problem)
}

// pythonInstall returns the command that installs the declared dependencies in .venv, or "".
func (d *detector) pythonInstall(dir string, manifest pyproject) string {
	has := func(name string) bool { return d.first(dir, name) != "" }
	switch {
	case has("uv.lock") && len(manifest.Tool.UV.Workspace.Members) > 0:
		return "uv sync --frozen --all-packages"
	case has("uv.lock"):
		return "uv sync --frozen"
	case has("poetry.lock"):
		return "uv tool run poetry install --no-interaction --no-root"
	case has("Pipfile.lock"):
		return "uv tool run pipenv sync --dev"
	case has("Pipfile"):
		return "uv tool run pipenv install --dev --skip-lock"
	}
	var args string
	for _, names := range [][]string{baseRequirements, devRequirements} {
		if i := slices.IndexFunc(names, has); i >= 0 {
			args += " -r " + names[i]
		}
	}
	switch {
	case d.first(dir, baseRequirements...) != "":
	case has("setup.py") || manifest.BuildSystem != nil && !has("manage.py"):
		args += " -e ."
	case manifest.Project != nil || manifest.BuildSystem != nil:
		args += " -r pyproject.toml"
	}
	if manifest.Groups["dev"] != nil {
		args += " --group dev"
	}
	if args == "" {
		return ""
	}
	return "uv pip install" + args
}
