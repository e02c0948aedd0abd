package composetest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// The excuses that last for several steps.
var (
	oldSite   = excuse{readOnlyMounts, `^web-\d+ /m/(site|web.conf|key\d content)`}
	oldCache  = excuse{anonymousVolumes, `^app-\d+ /m/cache`}
	resharing = excuse{sharedVolumes, `^worker-1 started$`}
)

// script meets each intended difference, and the edges of run, pull and build.
func script(r *trial) {
	r.task("", "exec", "-T", "db", "true") // nothing runs yet
	r.run("db", "echo early > /m/data/early", 0)
	r.up()
	r.run("worker", "touch /m/queue/denied", 0, "-u", "70") // the empty volume stays root's
	r.run("app", "ls /m/cache; cat /run/secrets/key; echo migrated > /m/uploads/schema; ping -c1 db > /dev/null && echo reached", 3)
	r.task(strings.Repeat("\x00\xff binary\r\n", 100_000), "run", "--rm", "-T", "--no-deps", "--entrypoint", "cat", "db", "-")
	r.task("", "run", "--rm", "-T", "db", "no-such-program")

	r.compose("pull")
	r.up() // nothing has changed
	r.moveTag()
	r.editDockerfile()
	r.compose("pull")
	r.compose("build")
	r.up()

	r.moveTag()
	r.editFile("release db", func(p *project) { p.Releases["db"]++ })
	r.up()
	early := excuse{movedTags, `^db-1 (/m/image content|started)$`}
	r.lasting[early] = true
	r.up("--force-recreate", "db")
	r.compose("pull")
	r.up()
	delete(r.lasting, early)

	r.editSite()
	r.restart("web")

	r.exec("app", "echo hot > /m/cache/entry")
	r.down()
	r.compose("stop")
	r.compose("restart", "db")
	r.editFile("add a volume", func(p *project) { p.Logs = true })
	r.up()

	r.editFile("move a mount", func(p *project) { p.Uploads = "/m/files" })
	r.once = []excuse{{changedMounts, `^exit$|^app-1 `}}
	r.compose("up", "-d")
	r.once = []excuse{{changedMounts, `^app-1 started$`}}
	r.compare("up -d --force, with ciao only", result{}, r.ciao.run("", "up", "-d", "--force"))

	r.editFile("add a service that shares a volume", func(p *project) { p.Task = "true" })
	r.once = []excuse{{sharedVolumes, `^exit$`}}
	r.await("up", "-d", "task")
	r.editFile("give it a task", func(p *project) { p.Task = "echo once >> /m/queue/runs" })
	r.once = []excuse{resharing}
	r.await("up", "-d", "task", "worker")
	r.await("up", "-d", "task")
	r.editFile("make it fail", func(p *project) { p.Task = "exit 1" })
	r.once = []excuse{{failedServices, `^exit$`}}
	r.await("up", "-d", "task")

	r.editFile("add a service with a VOLUME", func(p *project) { p.Store = true })
	r.up("store")
	r.exec("store", "echo kept > /m/own/rows")
	r.editFile("release it", func(p *project) { p.Releases["store"]++ })
	r.up("store")
	r.remove("store")
	r.lasting[excuse{imageVolumes, `^store-1 /m/own/rows `}] = true
	r.up("store")

	r.lasting[excuse{writableFolders, `^db-1 /m/state/rows content$`}] = true
	r.edit("edit a writable folder", func(s *side) { write(r.T, s.directory, "state/rows", "edited", 0o600, 70) })

	r.scale(0)
	r.once = []excuse{{orphans, `^worker-1 runs$`}}
	r.compose("down")
}

// await is compose for a command that starts the service task. Only ciao waits for its end.
func (r *trial) await(args ...string) {
	r.Helper()
	docker, ciao := r.both("", args)
	machinetest.Eventually(r, "the task has ended", commandLimit, func() bool { return r.docker.run("", "ps", "--quiet", "task").output == "" })
	r.compare(strings.Join(args, " "), docker, ciao)
}

func randomStep(r *trial, random *rand.Rand) {
	r.Helper()
	pick := func(choices ...string) string { return choices[random.IntN(len(choices))] }
	service := pick("db", "app", "web", "worker")
	if service == "worker" && r.project.Workers == 0 {
		service = "db"
	}
	some := []string{service}[:random.IntN(2)] // or all
	directory := map[string]string{"db": pick("/m/data", "/m/state"), "app": pick("/m/uploads", "/m/cache"), "web": "/m/site", "worker": "/m/queue"}[service]
	file := directory + "/" + pick("a", "b", "c")
	change := pick(
		fmt.Sprintf("echo %d >> %s", random.IntN(1000), file),
		fmt.Sprintf("mkdir -p %s.d && chmod %s %[1]s.d", file, pick("700", "1777", "2750")),
		fmt.Sprintf("touch %s && chown %s %[1]s", file, pick("1000:50", "70:70")),
		"rm -f "+directory+"/seed "+file,
	)
	steps := []struct {
		weight int
		take   func()
	}{
		{6, func() { r.up(some...) }},
		{3, func() { r.up(pick("--build", "--force-recreate", "--remove-orphans", "--no-recreate")) }},
		{1, func() { r.up("--no-deps", "--force-recreate", service) }},
		{1, func() { r.up("--force-recreate", "-V") }},
		{1, func() { r.down() }},
		{1, func() { r.down("-v") }},
		{2, func() { r.restart(some...) }},
		{3, func() { r.compose(append([]string{pick("stop", "start", "kill")}, some...)...) }},
		{1, func() { r.remove(service) }},
		{2, func() { r.compose(append([]string{pick("pull", "build")}, some...)...) }},
		{5, func() { r.exec(service, change) }},
		{3, func() { r.run(service, change, random.IntN(3), "--no-deps") }},
		{1, func() { r.run(service, change, 0, "-u", "70", "-w", "/m", "-e", "RELEASE=one-off") }},
		{2, func() { r.editFile("release "+service, func(p *project) { p.Releases[service]++ }) }},
		{1, func() { r.scale(random.IntN(3)) }},
		{1, func() { r.editFile("add a volume", func(p *project) { p.Logs = true }) }},
		{1, r.editSite},
		{1, r.editDockerfile},
		{1, func() { r.moveTag(); r.compose("pull") }}, // see movedTags
	}
	var drawn []func()
	for _, step := range steps {
		drawn = append(drawn, slices.Repeat([]func(){step.take}, step.weight)...)
	}
	drawn[random.IntN(len(drawn))]()
}

// up runs `up -d`. Its arguments are flags, and at most one service.
func (r *trial) up(args ...string) {
	r.Helper()
	all := len(args) == 0 || strings.HasPrefix(args[len(args)-1], "-")
	if (all || slices.Contains(args, "web")) && !slices.Contains(args, "--no-recreate") {
		r.sendsSite()
	}
	if (all || slices.Contains(args, "worker")) && !slices.Contains(args, "--no-recreate") && r.lasting[resharing] {
		delete(r.lasting, resharing)
		r.once = append(r.once, resharing)
	}
	if slices.Contains(args, "-V") {
		delete(r.lasting, oldCache)
	}
	r.compose(append([]string{"up", "-d"}, args...)...)
}

// sendsSite expects the next step to restart web to apply the edits of its read-only mounts.
func (r *trial) sendsSite() {
	if r.lasting[oldSite] {
		delete(r.lasting, oldSite)
		r.once = append(r.once, excuse{readOnlyMounts, `^web-\d+ started$`})
	}
}

func (r *trial) restart(services ...string) {
	r.Helper()
	if len(services) == 0 || services[0] == "web" {
		r.sendsSite()
	}
	r.compose(append([]string{"restart"}, services...)...)
}

func (r *trial) down(flags ...string) {
	r.Helper()
	if r.lasting[oldCache] = true; slices.Contains(flags, "-v") {
		delete(r.lasting, oldCache)
	}
	r.compose(append([]string{"down", "--remove-orphans"}, flags...)...)
}

func (r *trial) remove(service string) {
	r.Helper()
	if service == "app" {
		r.lasting[oldCache] = true
	}
	r.compose("rm", "--stop", "--force", service)
}

func (r *trial) exec(service, command string) {
	r.Helper()
	r.task("", "exec", "-T", service, "sh", "-c", taskScript(command, "$?"))
}

// run runs a command as a one-off container, which then exits with a code.
func (r *trial) run(service, command string, code int, flags ...string) {
	r.Helper()
	r.task("input\n", slices.Concat([]string{"run", "--rm", "-T"}, flags, []string{service, "sh", "-c", "cat; " + taskScript(command, fmt.Sprint(code))})...)
}

// taskScript prints a task's surroundings, and runs a command. It reads no input, because the exec
// of Docker Compose 2.26 sometimes fails to pass on the end of an empty one.
func taskScript(command, code string) string {
	return fmt.Sprintf(`echo "%s$(id -u) $PWD $RELEASE" >&2; (%s) 2>&1; exit %s`, taskMark, command, code)
}

func (r *trial) editFile(what string, change func(*project)) {
	r.Helper()
	change(r.project)
	r.edit(fmt.Sprintf("%s: %+v", what, *r.project), func(s *side) { r.project.writeComposeFile(r.T, s.directory) })
}

func (r *trial) scale(workers int) {
	r.Helper()
	r.lasting[resharing] = true
	r.editFile("scale or remove the workers", func(p *project) { p.Workers = workers })
}

func (r *trial) editSite() {
	r.Helper()
	r.project.page++
	r.lasting[oldSite] = true
	r.edit("edit the read-only mounts", func(s *side) { r.project.writeSite(r.T, s.directory) })
}

func (r *trial) editDockerfile() {
	r.Helper()
	r.project.build++
	r.edit("edit the build context", func(s *side) { r.project.writeDockerfile(r.T, s.directory) })
}

func (r *trial) moveTag() {
	r.Helper()
	r.project.tag++
	r.edit("move the tag", func(s *side) { r.push(r.T, s, r.project.tag) })
}
