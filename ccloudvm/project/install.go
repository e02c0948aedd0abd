package project

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/layer"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// installCommands returns the commands that precede the first server or container.
func (m machine) installCommands() []command {
	spec := m.Workload.Spec
	// What these leave running belongs to one VM.
	if m.DevContainer != "" || len(spec.PerInstance)+len(spec.PerBoot) > 0 {
		return nil
	}
	commands := parseCommands(m.Up)
	if end := slices.IndexFunc(commands, func(c command) bool { return c.server != "" || c.composes() }); end >= 0 {
		return commands[:end]
	}
	return commands
}

// install describes the install commands of a new VM, or returns nil if they are not to be cached.
func (p *Project) install(m machine, o Options) *layer.Install {
	commands := m.installCommands()
	checkout, known := findWorkTree(p.Dir).identify()
	if len(commands) == 0 || !known {
		return nil
	}
	// A variable's value may stay in the layer, so only VMs that get that variable start from it.
	variables := slices.Collect(maps.Keys(o.Env))
	for _, secret := range o.Request.Overrides.Secrets {
		variables = append(variables, secret.Name)
	}
	slices.Sort(variables)
	place := strings.TrimPrefix(p.Dir, cmp.Or(checkout.top, p.Dir))
	scope, err := layer.Digest(place, m.Name, m.Up[:len(commands)], m.GuestOnly, p.copied != "", variables)
	if err != nil {
		return nil
	}
	install := &layer.Install{
		Repository: p.Repository(), Scope: scope, Branch: checkout.branch, DefaultBranch: checkout.defaultBranch,
		Locks: lockDigest(p.Dir, m.GuestOnly), Dir: m.workDir, Top: p.copied, GuestOnly: distinct(m.GuestOnly),
	}
	if len(variables) > 0 {
		install.Private = "the value of " + strings.Join(variables, ", ")
	}
	return install
}

// Repository identifies the project's repository, or its directory if it has none.
func (p *Project) Repository() (r layer.Repository) {
	c, _ := findWorkTree(p.Dir).identify()
	r.ID, _ = layer.Digest(cmp.Or(c.id, p.id)) // strings can always be encoded
	r.Origin, _ = layer.Digest(c.origin)
	return r
}

// Consumer returns how the names of the project's machines begin in [layer.Layer.Served].
func (p *Project) Consumer() string { return p.Dir + "\n" }

// lockFiles decide what an install fetches. Except for npm's, missing one only makes a later
// install slower.
var lockFiles = strings.Fields(`.npmrc .nvmrc .node-version .tool-versions mise.toml .mise.toml
	package.json package-lock.json npm-shrinkwrap.json pnpm-lock.yaml yarn.lock bun.lock bun.lockb
	pyproject.toml uv.lock poetry.lock Pipfile Pipfile.lock setup.py requirements.txt requirements-dev.txt requirements_dev.txt
	dev-requirements.txt requirements/base.txt requirements/dev.txt requirements/development.txt requirements/local.txt
	Gemfile.lock composer.lock Cargo.lock go.sum mix.lock pom.xml build.gradle build.gradle.kts`)

// maxLockFile bounds what is read of a lock file.
const maxLockFile = 64 << 20

// lockDigest covers the lock files of the project's directory, and those beside its guest_only
// directories.
func lockDigest(dir string, guestOnly []string) string {
	places := []string{"."}
	for _, name := range guestOnly {
		places = append(places, filepath.Dir(name))
	}
	hash, g := sha256.New(), gate{dir: dir, ask: func([]string) error { return os.ErrPermission }}
	for _, place := range distinct(places) {
		for _, name := range lockFiles {
			if file, err := g.Open(filepath.Join(dir, place, name)); err == nil {
				n, _ := io.Copy(hash, io.LimitReader(file, maxLockFile)) // an error only changes the digest
				fmt.Fprintln(hash, place, name, n)
				file.Close()
			}
		}
	}
	return fmt.Sprintf("%.16x", hash.Sum(nil))
}

// runInstall runs the install commands of a VM that has just been created, and caches the result.
// The other commands remain in vm.
func (p *Project) runInstall(ctx context.Context, vm *VM, m machine, o Options, run func(*VM) error) error {
	all, count, began := vm.commands, len(m.installCommands()), time.Now()
	if vm.commands = all[:count]; !p.isInstalled(vm, o) {
		if err := run(vm); err != nil {
			return err
		}
	}
	vm.commands = all[count:]
	// With a mount, the commands have seen any branch that was checked out meanwhile.
	now := p.install(m, o)
	if now == nil || now.Key("") != vm.install.Key("") {
		return nil
	}
	if now.Locks != vm.install.Locks { // it is unclear which of them the commands have read
		vm.install.Locks = "changed"
	}
	return p.m.KeepInstall(ctx, vm.Name, p.Consumer()+m.Name, *vm.install, time.Since(began), func(e instance.Event) { o.Say("%s", e.Text) })
}

var (
	// npmInstall captures the directory of a plain install.
	npmInstall = lazyregexp.New(`^(?:cd ([\w./-]+) && )?npm (?:install|ci)(?: --no-(?:save|audit|fund))*$`)
	// readsMore matches a package.json whose install depends on other files of the project.
	readsMore = lazyregexp.New(`"((pre|post)?(install|prepare)|prepublish|workspaces|gypfile)"\s*:|:\s*"(file:|link:|\.\.?/|~/|/)|\\u`)
)

// isInstalled reports whether the VM's layer provably has all that its commands would install. That
// is known only of npm, which takes many seconds under emulation to find nothing to do.
func (p *Project) isInstalled(vm *VM, o Options) bool {
	r, err := p.m.Record(vm.Name)
	if err != nil || len(o.Env) > 0 { // NODE_ENV, for example, changes the result
		return false
	}
	had := p.m.Layout.Layers().Load(r.Layer).Install
	return had != nil && had.Locks == vm.install.Locks && onlyLockFilesMatter(p.Dir, vm.commands, vm.install.GuestOnly)
}

func onlyLockFilesMatter(top string, commands []command, guestOnly []string) bool {
	for _, c := range commands {
		found := npmInstall.FindStringSubmatch(c.text)
		if found == nil {
			return false
		}
		manifest := readIn(top, filepath.Join(found[1], "package.json"))
		if manifest == "" || readsMore.MatchString(manifest) || readIn(top, filepath.Join(found[1], "binding.gyp")) != "" ||
			!slices.Contains(guestOnly, filepath.Join(found[1], "node_modules")) {
			return false
		}
	}
	return true
}
