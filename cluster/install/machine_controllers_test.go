package install_test

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/bat/programs"
	"github.com/ciaocloud/ciao/bat/programs/programstest"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// loneRelease is the last release without `ciao promote`.
const loneRelease = "78107ce0"

const ledger = `
name: ledger
workloads:
- {name: pg, kind: container, image: postgresql, secrets: [token]}
- {name: front, kind: container, image: "busybox:1.36", command: [sleep, "86400"], stop_grace: 1s, environment: {EDITION: first}}
- {name: report, kind: container, image: postgresql, secrets: [token], entrypoint: [cat, /run/secrets/token]}
services:
- {name: front, workload: front, count: 2}
jobs:
- {name: report, workload: report}
`

// TestMachineFirstMachineDies upgrades and promotes a cluster of an earlier release, and then uses
// it with one saved login while its first machine is destroyed, is replaced, and the quorum is
// lost.
func TestMachineFirstMachineDies(t *testing.T) {
	require.Slow(t)
	if require.RanOnOwnMachine(t, func(t *testing.T) { machinetest.BuildRelease(t, loneRelease) }) {
		return
	}
	require.Command(t, "restic", "runc")
	ctx, cancel := context.WithTimeout(t.Context(), 3*commandLimit)
	defer cancel()
	dockerEngine(t)
	machines := computers(t, 4)
	t.Cleanup(func() {
		tellFailure(t, machines)
		for _, c := range machines {
			c.losesPower()
		}
	})
	d := &succession{disaster: disaster{T: t, ctx: ctx, files: t.TempDir(), begun: time.Now()}, secret: rand.Text()}
	shell(t, `chmod 711 "$1"/.. "$1"/../*`, d.files)
	t.Setenv("XDG_CONFIG_HOME", d.files)
	first, second, third, fourth := machines[0], machines[1], machines[2], machines[3]

	d.useLoneRelease(machines[:3])
	d.passed("set-up")
	d.enrol(first, "init")
	d.enrol(second, d.join(second)...)
	d.enrol(third, d.join(third)...)
	d.release = ""
	d.until("(ready\n?){2}", "list", "nodes", "-f", `{{if eq .state "ready"}}ready{{end}}`)
	d.ciao("create", "repository", "vault", filepath.Join(d.files, "vault"), "--cluster", "--password-file", filepath.Join(d.files, "vault.key"))
	d.ciao("promote", "node", second.name, third.name)
	d.hasVoters(first, second, third)
	d.until("^(0\n?){3}$", "list", "controllers", "-f", "{{.missing_images}}")
	d.passed("promotion")

	lost := d.ciao("list", "controllers", "-f", `{{if eq .address "`+first.address+`:8889"}}{{.id}}{{end}}`)
	first.dies(ctx)
	require.NoError(t, os.Rename(filepath.Join(first.Root, "var/lib/ciao/controller"), filepath.Join(d.files, "destroyed")))
	d.first = second
	d.until("false", "show", "controller", lost, "-f", "{{.up}}")
	d.fails("quorum", "demote", "node", third.name)
	d.works("second", second, third)
	d.passed("death of the first machine")

	d.token = d.ciao("create", "token", "-f", "{{.token}}")
	d.enrol(fourth, d.join(fourth)...)
	d.ciao("promote", "node", fourth.name)
	d.until("missing", "show", "node", lost, "-f", "{{.state}}")
	d.ciao("evacuate", "--lost", lost)
	d.ciao("delete", "node", lost)
	d.hasVoters(second, third, fourth)
	d.until("^true$", "list", "certificates", "-f", `{{if and .machine .revoked}}true{{end}}`)
	d.fails("no longer a controller", "list", "nodes", "--controller", second.address, "--cert", first.AdminFile(), "--ca-cert", first.pki().CAFile())
	d.passed("replacement")

	d.loseQuorum(fourth, second, third)
	d.works("third", fourth)
	d.ciao("promote", "node", second.name, third.name)
	d.hasVoters(second, third, fourth)
	d.passed("recovery")

	d.ciao("demote", "node", fourth.name)
	d.hasVoters(second, third)
	for _, name := range []string{fourth.pki().CAKeyFile(), fourth.AdminFile(), filepath.Join(fourth.controllerDirectory(), "etcd", "etcd")} {
		if _, err := os.Stat(name); err == nil {
			t.Errorf("the demoted machine still has %s", name)
		}
	}
	d.until("ready", "show", "node", fourth.name, "-f", "{{.state}}")
}

// succession is a cluster whose controllers change, as one saved login sees it.
type succession struct {
	disaster
	secret string
	rows   string // digest of the database
	runs   int    // of the job
	web    *http.Client
}

const notes = "select count(*), md5(string_agg(note::text, ',' order by note)) from notes"

// useLoneRelease sets the cluster up with the earlier release, and logs in.
func (d *succession) useLoneRelease(machines []computer) {
	d.release = loneRelease
	for _, c := range machines {
		if c.release = loneRelease; c.name == machines[0].name {
			d.enrol(c, "init", "--external", "shared", "--web-url", "https://cloud.test")
		} else {
			d.enrol(c, d.join(c)...)
		}
	}
	login := filepath.Join(d.files, "olga.pem")
	d.ciao("create", "certificate", "olga", "--operator", "--file", login)
	d.loggedIn = true
	d.ciao("login", "--name", "olga", login)
	roots, err := certs.LoadPool(d.first.Root + "/etc/ciao/pki/web-self-signed.pem")
	require.NoError(d, err)
	d.web = &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, ServerName: "cloud.test"}, DisableKeepAlives: true}}

	own := d.ciao("list", "nodes", "-f", `{{if not (eq .hostname "node-2" "node-3")}}{{.id}}{{end}}`)
	d.ciao("evacuate", own) // the database has only one copy
	d.ciao("create", "tenant", "blue")
	d.ciao("create", "user", "ann", "--tenant", "blue")
	d.blue("create", "image", "postgresql", "--file", programstest.Image(d, programs.PostgreSQL).Archive)
	d.blue("create", "secret", "token", "--file", d.write("secret", d.secret))
	d.blue("apply", "-f", d.write("ledger.yaml", ledger))
	d.blue("create", "instance", "pg", "--name", "pg", "--wait")
	d.sql("pg", "create table notes as select (random() * 1e9)::int as note from generate_series(1, 20000)")
	d.rows = d.sql("pg", notes)
}

func (d *succession) blue(args ...string) string {
	d.Helper()
	return d.ciao(append([]string{"--tenant", "blue"}, args...)...)
}

// hasVoters waits until exactly these machines are controllers, and all of them vote.
func (d *succession) hasVoters(machines ...computer) {
	d.Helper()
	var want, got []string
	for _, c := range machines {
		want = append(want, c.address+":8889=voter,true")
	}
	defer func() { d.Logf("the controllers are %q", got) }()
	machinetest.Eventually(d, "the controllers vote", settleLimit, func() bool {
		listed, _ := d.try("list", "controllers", "-f", "{{.address}}={{.role}},{{.up}}") // a leader may be changing
		got = slices.Sorted(strings.FieldsSeq(listed))
		return slices.Equal(got, want)
	})
}

// works uses all that the first machine alone once had.
func (d *succession) works(edition string, controllers ...computer) {
	d.Helper()
	if rows := d.sql("pg", notes); rows != d.rows {
		d.Errorf("the database has %s, want %s", rows, d.rows)
	}
	d.until("ann", "list", "users", "-f", "{{.name}}")
	d.blue("apply", "-f", d.write("ledger.yaml", strings.Replace(ledger, "first", edition, 1)))
	d.until("^ready$", "--tenant", "blue", "show", "service", "front", "-f", "{{.state}}")
	d.runs++
	d.blue("start", "job", "report", "--wait")
	d.until(d.secret, "--tenant", "blue", "logs", fmt.Sprintf("report-%d-1", d.runs))
	d.ciao("backup", "--repository", "vault", "--wait")
	for _, c := range controllers {
		request, err := http.NewRequestWithContext(d.ctx, http.MethodGet, "https://"+c.address+"/login", nil)
		require.NoError(d, err)
		request.Host = "cloud.test"
		response, err := d.web.Do(request)
		require.NoError(d, err)
		if response.Body.Close(); response.StatusCode != http.StatusOK {
			d.Errorf("the log-in page of %s: %s", c.name, response.Status)
		}
	}
}

// loseQuorum stops two of three controllers, recovers as the manual says, and checks that the two
// refuse requests when they start again.
func (d *succession) loseQuorum(survivor computer, others ...computer) {
	backup := filepath.Join(d.files, "survivor.backup")
	d.first = survivor
	d.until("^(0\n?){3}$", "list", "controllers", "-f", "{{.missing_images}}")
	d.ciao("create", "tenant", "last")
	d.ciao("store", "backup", filepath.Join(d.files, "live.backup"))
	survivor.once(d.ctx, "stop", "controller")
	d.fails("would split", "store", "restore", "--force", filepath.Join(d.files, "live.backup"))
	survivor.once(d.ctx, "start", "controller")
	d.hasVoters(append(others, survivor)...)
	for _, c := range others {
		c.once(d.ctx, "stop", "controller")
	}
	d.fails("quorum", "list", "tenants")
	survivor.once(d.ctx, "stop", "controller")
	d.ciao("store", "backup", "--stopped", backup)
	d.ciao("store", "restore", "--force", backup)
	survivor.once(d.ctx, "start", "controller")
	d.hasVoters(survivor)
	d.until("last", "list", "tenants", "-f", "{{.name}}")
	d.until("^active$", "--tenant", "blue", "show", "instance", "pg", "-f", "{{.state}}")
	d.ciao("store", "settle")

	// Together the others still have a quorum of the old store.
	for _, c := range others {
		c.once(d.ctx, "start", "controller")
	}
	for _, c := range others {
		machinetest.Eventually(d, "a former controller refuses requests", settleLimit, func() bool {
			_, err := d.try("--context", "olga", "--controller", c.address, "list", "tenants")
			return err != nil && strings.Contains(err.Error(), "no longer a controller")
		})
	}
}
