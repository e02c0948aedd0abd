package detect

import (
	"path"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

var (
	essentialVariable = lazyregexp.New(`(?m)^(DATABASE_URL|APP_KEY|\w*SECRET(_KEY)?)=`)
	// databaseServer matches the configuration of Rails and Phoenix applications that need one.
	databaseServer = lazyregexp.New(`adapter: .*(postg|mysql|trilogy)|\{:(postgrex|myxql),`)
)

// checkSettings notes what the servers outside Compose probably lack.
func (d *detector) checkSettings() {
	for _, c := range d.commands {
		if c.leftOut != "" || !strings.HasSuffix(c.text, "&") {
			continue
		}
		env := path.Join(c.dir, ".env")
		if sample := d.sampleOf(env); d.first(c.dir, ".env", ".env.local") == "" && essentialVariable.MatchString(d.text(".", sample)) {
			d.note("The application may need %s, which is missing; run `cp %s %s`, and check its values.", env, shellWord(sample), shellWord(env))
		}
		if databaseServer.MatchString(d.text(c.dir, "config/database.yml")+d.text(c.dir, "mix.exs")) && !slices.Contains(d.packages, "docker.io") {
			d.note("The application needs a database server, and the VM has none; add one to `packages` in ccloudvm.yaml.")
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
