package detect

import (
	"path"
	"slices"
	"strings"
)

const dependencyFiles = "package.json requirements.txt requirements/*.txt pyproject.toml Pipfile Gemfile go.mod mix.exs pom.xml prisma/schema.prisma"

// drivers recognise the services that an application uses. Only its first SQL database counts.
var drivers = []struct {
	service string
	sign    sign
}{
	{"postgres", sign{dependencyFiles, has(`\b(psycopg2?|asyncpg|postgrex|org\.postgresql)\b|["'](pg|postgres)["']|= "postgresql"|(?m:(jackc/pgx|lib/pq)\S* \S+\s*$)`)}},
	{"mysql", sign{dependencyFiles, has(`(?i)\b(mysqlclient|pymysql|myxql)\b|["'](mysql2?|trilogy)["']|(?m:go-sql-driver/mysql \S+\s*$)`)}},
	{"redis", sign{dependencyFiles, has(`(?m)^(django-)?redis\b|^[^#\n]*["']((io|django-)?redis|sidekiq)["'\[<=>~]|go-redis\S* \S+\s*$`)}},
}

// provide gives the servers outside Compose their databases and sample variables.
func (d *detector) provide() {
	composes := slices.Contains(d.packages, "docker.io")
	if composes {
		d.leaveOut("may need Compose's database, which a migration cannot reach", func(c command) bool { return c.phase == migrating })
	}
	for _, c := range d.servers() {
		if !strings.HasSuffix(c.text, "&") {
			continue
		}
		for _, dir := range appendNew([]string{c.dir}, ".") {
			if sample := d.sampleOf(path.Join(dir, ".env")); safeName.MatchString(sample) {
				d.envSamples = appendNew(d.envSamples, sample)
			}
		}
		for _, driver := range drivers {
			// DATABASE_URL could take an application away from the data in its SQLite file.
			hasSQL := slices.Contains(d.services, "postgres") || d.first(c.dir, "db.sqlite3") != ""
			if !composes && (driver.service == "redis" || !hasSQL) && d.find(c.dir, driver.sign) != "" {
				d.services = appendNew(d.services, driver.service)
			}
		}
	}
}

// needEnvFile notes a missing file of variables, and returns the reason to leave out its user.
func (d *detector) needEnvFile(user, name string) string {
	if d.first(".", name) != "" {
		return ""
	}
	remedy := "create it"
	if sample := d.sampleOf(name); safeName.MatchString(sample) && safeName.MatchString(name) {
		remedy = "run `cp " + shellWord(sample) + " " + shellWord(name) + "`"
	}
	d.block("%s is not started, because %s is missing; %s, and uncomment the command if you have a ccloudvm.yaml.", user, name, remedy)
	return "needs " + name
}

func (d *detector) sampleOf(name string) string {
	var samples []string
	base := path.Base(name)
	for _, word := range []string{"example", "sample", "template", "dist", "default"} {
		samples = append(samples, base+"."+word, base+"-"+word, base+"_"+word, word+base, strings.TrimPrefix(base, ".")+"."+word)
	}
	return d.first(path.Dir(name), samples...)
}
