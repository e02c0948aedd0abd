// Package detect derives a project file from the files of a repository.
//
// It runs nothing, and reads a bounded part of the file system that it is given. The repository is
// not trusted: its names and versions reach the file only if they match a strict pattern, and any
// other text only as a sanitized comment. docs/use/vm-detection.md describes the rules.
package detect

import (
	"io/fs"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// Options adjust detection.
type Options struct {
	// DevContainer selects the repository's dev container instead of its languages.
	DevContainer bool
	// GuestOnly lists the directories that the project's VM already keeps on its disk. They
	// stay guest_only while the host's are empty, and a Compose bind directory does so in any case.
	GuestOnly []string
	// Services lists the services that the project's VM has had. A stray SQLite file does not take
	// the application away from their data.
	Services []string
}

// Result is a detected project.
type Result struct {
	File  string   // the text of ccloudvm.yaml
	Notes []string // what the user must know, one sentence each
	Found bool     // the top directory has a manifest, manage.py, a Compose file or a site
	// Incomplete is set if commands are left out until the user fixes what a note names.
	Incomplete bool
	Egress     []string // the sets of hosts with which the project can be set up
}

// A language is detected in each directory that has one of its manifests.
type language struct {
	manifests []string // patterns of file names
	detect    func(d *detector, dir string)
}

var languages = []language{
	{[]string{"package.json"}, (*detector).node},
	{[]string{"pyproject.toml", "requirements.txt", "setup.py", "Pipfile", "manage.py"}, (*detector).python},
	{[]string{"go.mod", "go.work"}, (*detector).golang},
	{[]string{"Cargo.toml"}, (*detector).rust},
	{[]string{"Gemfile"}, (*detector).ruby},
	{[]string{"composer.json"}, (*detector).php},
	{[]string{"pom.xml", "build.gradle", "build.gradle.kts", "gradlew"}, (*detector).java},
	{[]string{"global.json", "*.csproj", "*.fsproj"}, (*detector).dotnet},
	{[]string{"mix.exs"}, (*detector).elixir},
	{[]string{"deno.json", "deno.jsonc"}, func(d *detector, _ string) { d.need("deno") }},
	{[]string{"CMakeLists.txt"}, func(d *detector, _ string) { d.addPackages("cmake") }},
}

// A detector reads one repository, and fills in its plan.
type detector struct {
	plan
	files    fs.FS
	options  Options
	listings map[string][]fs.DirEntry
	unread   int             // how many more bytes may be read
	visited  int             // how many directory entries were searched
	projects []string        // the directories with a manifest, parents first
	members  map[string]bool // the manifests that a workspace's root installs
}

// Project detects the project in files. Problems with the repository's files become notes. It fails
// only if the requested dev container is missing, or if the file's template is broken.
func Project(files fs.FS, o Options) (Result, error) {
	d := &detector{files: files, options: o, unread: maxTotalSize,
		listings: map[string][]fs.DirEntry{}, members: map[string]bool{}}
	d.findProjects()
	found := slices.Contains(d.projects, ".") || d.first(".", slices.Concat(composeFiles, composeDevFiles, miseFiles)...) != ""
	container := d.findDevContainer()
	switch {
	case !o.DevContainer:
		found = d.detect() || found
		if container != "" {
			d.note("This repository has a dev container; to use it instead, run `ccloudvm init --devcontainer`.")
		}
	case container == "":
		return Result{}, &ccloudvm.Error{Class: ccloudvm.ErrInvalid,
			Text: "this directory has no .devcontainer/devcontainer.json: add one, or run `ccloudvm init` without --devcontainer"}
	default:
		d.devContainer = container
		d.addPackages(dockerPackages...)
		d.need("node")
		d.need(devContainerCLI)
	}
	file, err := d.render()
	return Result{File: file, Notes: d.notes, Found: found, Incomplete: d.incomplete, Egress: d.egressSets()}, err
}

// detect fills in the plan, and reports whether the directory is a site without a manifest.
func (d *detector) detect() (isSite bool) {
	hasDevTask, miseProblem := d.mise()
	for _, dir := range d.projects {
		for _, l := range languages {
			if d.first(dir, l.manifests...) != "" {
				l.detect(d, dir)
			}
		}
		if d.find(dir, needsGitHub) != "" {
			d.sets = appendNew(d.sets, "@github")
		}
	}
	// A repository of plain scripts has version files, but no manifest.
	d.versionFiles("node", ".", ".nvmrc", ".node-version")
	d.versionFiles("python", ".", ".python-version")
	d.versionFiles("ruby", ".", ".ruby-version")
	d.versionsFromHints()
	d.versionsFromDependencies()
	d.leaveOutSideProjects()
	d.devScript(hasDevTask)
	d.makeTarget()
	d.leaveOut(miseProblem, func(command) bool { return true })
	d.compose()
	if !d.incomplete && !slices.ContainsFunc(d.commands, func(c command) bool { return c.phase == serving && c.leftOut != sideProject }) {
		isSite = d.serve("", ".", "", d.installProblem())
	}
	d.versionOfHugo()
	d.provide()
	d.keepServices()
	d.noteServers()
	d.noteSubmodules()
	// A database must not lose its directory while its Compose file is broken or on another branch.
	for _, dir := range d.options.GuestOnly {
		if d.isEmpty(dir) {
			d.keepInGuest(dir)
		}
	}
	return isSite
}

// noteServers names the servers that are left out, and says if edits need a restart.
func (d *detector) noteServers() {
	for _, c := range d.commands {
		if c.phase == serving && (c.leftOut == sideProject || c.leftOut == needsDisplay || strings.HasPrefix(c.leftOut, wouldWrite)) {
			d.note("`%s` is not started, because it %s; to start it, uncomment it in ccloudvm.yaml.", strings.TrimSuffix(c.line(), " &"), c.leftOut)
		} else if c.restart && c.leftOut == "" {
			d.note("Edits show after `ccloudvm up --restart`.")
		}
	}
}

var submodulePath = lazyregexp.New(`(?m)^\s*path = (.+?)\s*$`)

// noteSubmodules names the first submodule that is not checked out, such as a site's theme.
func (d *detector) noteSubmodules() {
	for _, match := range submodulePath.FindAllStringSubmatch(d.text(".", ".gitmodules"), maxMatches) {
		if dir := match[1]; d.isDir(dir) && d.isEmpty(dir) {
			d.note("The submodule %s is empty; if the application needs it, run `git submodule update --init --recursive`.", dir)
			return
		}
	}
}

func (d *detector) findDevContainer() string {
	names := []string{".devcontainer/devcontainer.json", ".devcontainer.json"}
	for _, dir := range d.subdirectories(".devcontainer") {
		names = append(names, dir+"/devcontainer.json")
	}
	return d.first(".", names...)
}

// keepServices adds the VM's services whose drivers the application still has.
func (d *detector) keepServices() {
	if d.hasSQLService() || slices.Contains(d.packages, "docker.io") {
		return
	}
	for _, c := range d.servers() {
		for _, driver := range drivers {
			if slices.Contains(d.options.Services, driver.service) && !d.hasSQLService() && d.find(c.dir, driver.sign) != "" {
				d.services = appendNew(d.services, driver.service)
			}
		}
	}
}
