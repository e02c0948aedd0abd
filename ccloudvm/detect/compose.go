package detect

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

var (
	dockerPackages = []string{"apparmor", "docker-buildx", "docker-cli", "docker-compose", "docker.io", "iptables"}

	composeFiles         = composeNames("")
	composeOverrideFiles = composeNames(".override")
	composeDevFiles      = composeNames(".dev", "-dev", ".development", ".local")

	// backingService matches the names of databases, queues and the like, and of their images.
	backingService = lazyregexp.New(`(?i)(^|[/_-])(db|database|postgres(ql)?|postgis|pgvector|pgbouncer|pgadmin4?|` +
		`timescaledb|mysql|mariadb|mssql|mongo(db)?|redis|valkey|memcached|cassandra|clickhouse|cockroach|couchdb|` +
		`dynamodb|influxdb|neo4j|elasticsearch|opensearch|kibana|meilisearch|typesense|solr|qdrant|rabbitmq|kafka|` +
		`zookeeper|nats|mosquitto|etcd|minio|localstack|azurite|mailhog|mailpit|maildev|mailcatcher|inbucket|` +
		`keycloak|openldap|adminer|phpmyadmin|toxiproxy|selenium|jaegertracing|gotenberg|tika)($|[/_-])`)
	imageTag   = lazyregexp.New(`[:@][^/]*$`)
	testRunner = lazyregexp.New(`(^|[_-])(tests?|e2e|playwright|cypress|docs|lint)($|[_-])`)
	// fileName matches the paths that are meant to be files, even if they are missing.
	fileName = lazyregexp.New(`(\.(env|conf|cnf|cfg|ini|json|ya?ml|toml|xml|sql|sqlite3?|db|sh|py|js|txt|log|pem|crt|key|sock)|file)$`)
)

func composeNames(variants ...string) (names []string) {
	for _, v := range variants {
		names = append(names, "compose"+v+".yaml", "compose"+v+".yml", "docker-compose"+v+".yml", "docker-compose"+v+".yaml")
	}
	return names
}

// chooseComposition prefers a development file, and returns the command that starts the chosen
// files.
func (d *detector) chooseComposition() (s *composition, start string) {
	base, dev := d.first(".", composeFiles...), d.first(".", composeDevFiles...)
	switch {
	case dev != "":
		if s = d.loadComposition(dev); !s.standsAlone() {
			s = d.loadComposition(base, dev)
		}
		return s, "docker compose -f " + strings.Join(s.files, " -f ") + " up --build --detach"
	case base != "":
		return d.loadComposition(base, d.first(".", composeOverrideFiles...)), "docker compose up --build --detach"
	}
	return nil, ""
}

// standsAlone reports whether the composition is complete, rather than an override of another file.
func (s *composition) standsAlone() (hasPorts bool) {
	for _, v := range s.services {
		if v.image == "" && v.context == "" || slices.ContainsFunc(v.dependsOn, func(name string) bool { return s.services[name] == nil }) {
			return false
		}
		hasPorts = hasPorts || v.hasPorts
	}
	return hasPorts
}

// roles sorts the services that Compose starts by default.
type roles struct {
	all       []string
	backing   []string
	published []string // images that may be the application's
	unmounted []string // services that build the checkout, but do not run it from a mount
	sources   []string // the directories of the checkout that services build or mount
}

func (d *detector) classify(s *composition) (r roles) {
	for _, name := range slices.Sorted(maps.Keys(s.services)) {
		v := s.services[name]
		if v.optional {
			continue
		}
		r.all = append(r.all, name)
		image := imageTag.ReplaceAllString(v.image, "")
		mounts := slices.DeleteFunc(slices.Clone(v.binds), func(dir string) bool { return !d.isSource(dir) })
		builds := d.isSource(v.context) || d.isDir(v.context) && !isAuxiliary(v.context)
		switch {
		case backingService.MatchString(cmp.Or(image, name)):
			r.backing = append(r.backing, name)
		case testRunner.MatchString(name):
		case builds:
			r.sources = append(append(r.sources, v.context), mounts...)
			if len(mounts) == 0 && !slices.Contains(v.binds, v.context) || d.servesBuild(v) {
				r.unmounted = append(r.unmounted, name)
			}
		case len(mounts) > 0:
			r.sources = append(r.sources, mounts...)
		case v.context == "" && image != "":
			r.published = appendNew(r.published, image)
		}
	}
	// Compose also starts a service's dependencies, which must not include the application.
	for range r.backing {
		r.backing = slices.DeleteFunc(slices.Clone(r.backing), func(name string) bool {
			return slices.ContainsFunc(s.services[name].dependsOn, func(other string) bool { return !slices.Contains(r.backing, other) })
		})
	}
	return r
}

// servesBuild reports whether a service is a web server for files that an earlier stage compiled.
func (d *detector) servesBuild(v *service) bool {
	stages := strings.Split("\n"+d.text(v.context, cmp.Or(v.dockerfile, "Dockerfile")), "\nFROM ")[1:]
	return !v.hasTarget && len(stages) > 1 && strings.HasPrefix(stages[len(stages)-1], "nginx")
}

// isSource reports whether a directory holds the application's code, not data or configuration.
func (d *detector) isSource(dir string) bool {
	return dir == "." || slices.ContainsFunc(d.projects, func(project string) bool { return within(dir, project) }) ||
		!isAuxiliary(dir) && slices.Contains([]string{"src", "app", "lib", "html"}, path.Base(dir)) && !d.isEmpty(dir)
}

// hasDevServers reports whether dev scripts can replace the services that only build the checkout.
// They need published ports of the backing services.
func (d *detector) hasDevServers(s *composition, r roles) bool {
	isServed := func(dir string) bool {
		return slices.ContainsFunc(d.servers(), func(c command) bool { return c.dir == dir && strings.HasSuffix(c.text, " run dev &") })
	}
	return len(r.published) == 0 && len(r.unmounted) == len(r.sources) && !slices.ContainsFunc(r.sources, func(dir string) bool { return !isServed(dir) }) &&
		!slices.ContainsFunc(r.backing, func(name string) bool { return !s.services[name].hasPorts })
}

// compose starts the application with Compose, or only its backing services, or nothing.
func (d *detector) compose() {
	s, start := d.chooseComposition()
	if s == nil {
		return
	}
	r, file := d.classify(s), s.files[0]
	when, started, images := serving, r.all, strings.Join(r.published[:min(3, len(r.published))], ", ")
	switch {
	case s.problem != "":
	case len(r.sources) > 0 && !d.hasDevServers(s, r):
		d.leaveOut("Compose runs this code", func(c command) bool {
			return c.text != "mise install" && (c.dir == "." && c.phase == serving ||
				slices.ContainsFunc(r.sources, func(dir string) bool { return within(dir, c.dir) || c.dir != "." && within(c.dir, dir) }))
		})
		if len(r.unmounted) > 0 && d.composeProblem(s, started) == "" {
			d.note("Compose builds the checkout into the image of %s, so edits show after the next `ccloudvm up`.", strings.Join(r.unmounted, ", "))
		}
		if images != "" {
			d.comment("Compose also runs published images (%s).", images)
		}
	case images != "" && len(d.projects) == 0: // the Compose file is the whole project
		d.note("%s runs published images (%s); to run code from this directory, build or mount it there.", file, images)
	default:
		when, started = preparing, r.backing
		if images != "" {
			d.note("%s runs a published image (%s) instead of this checkout, so that service is left out; give it a `build` to run the checkout in Compose.", file, images)
		}
		if len(started) == 0 {
			d.add(when, ".", start, "does not run this checkout as you edit it")
			return
		}
		if len(started) < len(r.all) {
			start += " " + strings.Join(started, " ")
		}
		if !slices.ContainsFunc(started, func(name string) bool { return s.services[name].hasPorts }) {
			d.note("%s publishes no port of %s; add `ports` there, so that the checkout can connect.", file, strings.Join(started, ", "))
		}
	}
	d.addPackages(dockerPackages...)
	d.add(when, ".", start, d.composeProblem(s, started))
	for _, name := range started {
		for _, dir := range s.services[name].writable {
			if slices.Contains(d.options.GuestOnly, dir) || d.isEmpty(dir) && !fileName.MatchString(dir) {
				d.keepInGuest(dir)
			}
		}
	}
}

// composeProblem returns why starting some services is bound to fail, or "".
func (d *detector) composeProblem(s *composition, services []string) string {
	problem, file := s.problem, s.files[0]
	for _, name := range services {
		for _, envFile := range s.services[name].envFiles {
			problem = cmp.Or(problem, d.needEnvFile(file, envFile))
		}
	}
	switch {
	case problem != "":
	case s.unset != "" && d.first(".", ".env") == "" && d.sampleOf(".env") != "":
		return d.needEnvFile(file, ".env")
	case s.unset != "":
		d.block("%s is not started, because it needs the variable %s; set it in .env.", file, s.unset)
		return "needs " + s.unset
	case s.external != "":
		d.note("%s is not started, because its network or volume %s is external; create that in `project.up` first.", file, s.external)
		return "needs " + s.external
	}
	return problem
}
