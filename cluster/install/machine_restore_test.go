package install_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/bat/programs"
	"github.com/ciaocloud/ciao/bat/programs/programstest"
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/data/clusterbackup"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/wait"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

const shopProject = `
services:
  db:
    image: ciao-postgresql:local
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck: {test: [CMD, psql, -h, 127.0.0.1, -U, postgres, -c, select 1], interval: 1s, retries: 180}
    restart: unless-stopped
volumes:
  data:
`

// The workload pg keeps its database in the VOLUME of its image, and a file on a volume. The VM
// keeps its token on its root disk.
const blueWorkloads = `
workloads:
- {name: pg, kind: container, image: postgresql, secrets: [token], volumes: [{size_mib: 8, target: /scratch, ephemeral: true}]}
- name: guest
  kind: vm
  image: tiny
  cloud_init: |
    #cloud-config
    bootcmd:
    - '[ -s /token ] || cat /proc/sys/kernel/random/uuid >/token; sync; echo "token=$(cat /token)."'
`

const greenWorkloads = `
workloads:
- {name: box, kind: container, image: "busybox:1.36", command: [sleep, "86400"], stop_grace: 1s}
`

// TestMachineRestoreCluster destroys a cluster of three machines, and restores it on others with
// every row of its last backup. Then one of those is lost, and returns with newer data.
func TestMachineRestoreCluster(t *testing.T) {
	require.Slow(t)
	if require.RanOnOwnMachine(t) {
		return
	}
	require.Command(t, "restic", "runc")
	ctx, cancel := context.WithTimeout(t.Context(), 3*commandLimit)
	defer cancel()
	dockerEngine(t)
	machines := computers(t, 5)
	t.Cleanup(func() { tellFailure(t, machines) })
	d := &disaster{T: t, ctx: ctx, files: t.TempDir(), begun: time.Now()}
	d.vault, d.key = filepath.Join(d.files, "mount", "vault"), filepath.Join(d.files, "vault.key")
	shell(t, `chmod 711 "$1"/.. "$1"/../*; mkdir "$1"/mount; mount -t tmpfs tmpfs "$1"/mount; mount --make-private "$1"/mount`, d.files)
	t.Cleanup(func() { _ = exec.Command("umount", "--lazy", filepath.Dir(d.vault)).Run() })

	d.protect(machines[:3])
	want := d.fill()
	d.ciao("backup", "--repository", "vault", "--wait")
	d.sql("shop-db-1", "insert into notes values (-1)") // after the backup
	d.ciao("--tenant", "green", "create", "instance", "box", "--name", "late", "--wait")
	d.passed("backup")

	for _, c := range slices.Backward(machines[:3]) { // a node would wait long for a dead controller
		c.once(ctx, "leave", "--force")
	}
	d.restore(machines[3], machines[4])
	d.passed("restore")
	if got := d.contents(); got != want {
		t.Errorf("the restored cluster has\n%s\nwant\n%s", got, want)
	}
	d.resticAlone()
	d.passed("comparison")

	d.fails("read-only", "backup", "--repository", "vault")
	d.ciao("update", "repository", "vault", "--take-over", "--keep", "last=1")
	d.loseNode(machines[4])
	d.passed("lost node")
	machines[4].once(ctx, "leave", "--force")
	machines[3].once(ctx, "leave", "--force")
}

// disaster is a cluster as its operator sees it from the first machine.
type disaster struct {
	*testing.T
	ctx        context.Context
	first      computer
	files      string
	vault, key string
	token      string // with which machines join
	begun      time.Time
	release    string // the commit of the client; empty is this checkout
	loggedIn   bool   // the client uses its saved login
}

func (d *disaster) passed(stage string) {
	d.Logf("%s: over after %.0f s", stage, time.Since(d.begun).Seconds())
}

func (d *disaster) try(args ...string) (string, error) {
	how, _ := d.first.Operator()
	flags := []string{"--controller", how.Controller, "--cert", how.Certificate, "--ca-cert", how.CA}
	if d.loggedIn {
		flags = nil
	}
	command := exec.CommandContext(d.ctx, filepath.Join("../../bin", d.release, "ciao"), append(flags, args...)...)
	command.Env = append(os.Environ(), "CIAO_CONFIG="+d.first.ClusterFile())
	var out, complaint bytes.Buffer
	command.Stdout, command.Stderr = &out, &complaint
	if err := command.Run(); err != nil {
		return "", fmt.Errorf("ciao %s: %w\n%s%s", strings.Join(args, " "), err, &out, &complaint)
	}
	return strings.TrimSpace(out.String()), nil
}

func (d *disaster) ciao(args ...string) string {
	d.Helper()
	out, err := d.try(args...)
	if err != nil {
		d.giveUp(err)
	}
	return out
}

func (d *disaster) giveUp(err error) {
	d.Helper()
	for _, noun := range []string{"instances", "volumes", "restores", "repositories"} {
		listed, _ := d.try("list", noun) // it only explains
		d.Log("\n" + listed)
	}
	d.Fatal(err)
}

func (d *disaster) fails(why string, args ...string) {
	d.Helper()
	if _, err := d.try(args...); err == nil || !strings.Contains(err.Error(), why) {
		d.Fatalf("ciao %s: %v; want an error that says %q", strings.Join(args, " "), err, why)
	}
}

// until repeats a command until its output matches a pattern, and returns the match.
func (d *disaster) until(pattern string, args ...string) string {
	d.Helper()
	wanted := regexp.MustCompile(pattern)
	for deadline := time.Now().Add(2 * settleLimit); ; {
		out, err := d.try(args...)
		if err == nil && wanted.MatchString(out) {
			return wanted.FindString(out)
		}
		if time.Now().After(deadline) || wait.Sleep(d.ctx, time.Second) != nil {
			d.giveUp(fmt.Errorf("ciao %s never printed %q: %v\n%s", strings.Join(args, " "), pattern, err, out))
		}
	}
}

func (d *disaster) write(name, text string) string {
	name = filepath.Join(d.files, name)
	require.NoError(d, os.MkdirAll(filepath.Dir(name), 0o700))
	require.NoError(d, os.WriteFile(name, []byte(text), 0o600))
	return name
}

func psql(instance, statement string) []string {
	return []string{"--tenant", "blue", "exec", instance, "--", "psql", "-h", "127.0.0.1", "-U", "postgres", "-qAt", "-c", statement}
}

// sql waits for the database, which may be recovering.
func (d *disaster) sql(instance, statement string) string {
	d.Helper()
	d.until("1", psql(instance, "select 1")...)
	return d.ciao(psql(instance, statement)...)
}

// enrol runs init or join, configures the machine to use the shared Docker Engine, and runs the
// command again.
func (d *disaster) enrol(c computer, args ...string) string {
	d.Helper()
	said := c.once(d.ctx, args...)
	c.useSharedEngine()
	if again := strings.Fields(c.once(d.ctx, args...)); args[0] == "init" {
		d.first, d.token = c, again[slices.Index(again, "join")+2]
	}
	return said
}

func (d *disaster) join(c computer) []string {
	return []string{"join", d.first.address, d.token, "--name", c.name}
}

// joinWithoutMount joins a machine on which the directory of the backups is not mounted.
func (d *disaster) joinWithoutMount(c computer) {
	d.Helper()
	command := c.command(d.ctx, d.join(c)...).Args
	shell(d, `exec unshare --mount --propagation unchanged sh -ec 'umount "$0"; mkdir -p "$0"/vault; exec "$@"' "$@"`, append([]string{filepath.Dir(d.vault)}, command...)...)
}

// protect creates a cluster, and its repository before any tenant.
func (d *disaster) protect(machines []computer) {
	d.enrol(machines[0], "init", "--external", "shared")
	d.enrol(machines[1], d.join(machines[1])...)
	d.joinWithoutMount(machines[2])
	create := []string{"create", "repository", "vault", d.vault, "--cluster", "--password-file", d.key}
	d.until("(ready\n?){3}", "list", "nodes", "-f", "{{.state}}")
	d.fails("not the same directory on node-3", create...)
	machines[2].losesPower()
	d.enrol(machines[2], d.join(machines[2])...)
	d.until("(ready\n?){3}", "list", "nodes", "-f", "{{.state}}")
	d.fails("CA key", append(create, "--config", machines[1].ClusterFile())...)
	how, _ := d.first.Operator()
	operator, err := client.New(how)
	require.NoError(d, err)
	defer operator.Close()
	request := api.CreateRepository{Name: "vault", Address: d.vault, Cluster: true, RepositorySettings: api.RepositorySettings{Password: new("mine")}}
	if _, err := operator.CreateRepository(d.ctx, request); !errors.Is(err, cluster.ErrPermission) {
		d.Fatalf("an operator's certificate alone creates the repository: %v", err)
	}
	d.ciao(create...)
	d.fails("--cluster", "update", "repository", "vault", "--password-file", d.key)
}

// fill gives the cluster its users and data, and returns its contents.
func (d *disaster) fill() string {
	postgresql := programstest.Image(d, programs.PostgreSQL).Archive
	shell(d, `docker load -i "$1"`, postgresql)
	images, err := image.Open("")
	require.NoError(d, err)
	tiny, err := images.Tiny(d.ctx, func(image.Progress) {})
	require.NoError(d, err)
	blue := func(args ...string) { d.ciao(append([]string{"--tenant", "blue"}, args...)...) }
	green := func(args ...string) { d.ciao(append([]string{"--tenant", "green"}, args...)...) }
	d.ciao("create", "tenant", "blue")
	d.ciao("create", "tenant", "green")
	d.ciao("create", "user", "ann", "--tenant", "blue")
	d.ciao("create", "image", "tiny", "--file", tiny.Disk, "--visibility", "public")
	blue("create", "image", "postgresql", "--file", postgresql)
	blue("create", "secret", "token", "--file", d.write("secret", rand.Text()))
	blue("apply", "-f", d.write("blue.yaml", blueWorkloads))
	blue("create", "instance", "guest", "--name", "guest")
	blue("create", "volume", "dumps", "--size", "8MiB")
	blue("create", "instance", "pg", "--name", "pg", "--volume", "dumps:/dumps", "--wait")
	blue("exec", "pg", "--", "sh", "-c", "echo "+rand.Text()+" >/dumps/file")
	blue("compose", "-f", d.write("shop/compose.yaml", shopProject), "up", "-d")
	for _, instance := range []string{"pg", "shop-db-1"} {
		d.sql(instance, "create table notes as select (random() * 1e9)::int as note from generate_series(1, 20000)")
	}
	green("apply", "-f", d.write("green.yaml", greenWorkloads))
	for _, name := range []string{"asleep", "files"} {
		green("create", "volume", name, "--size", "8MiB")
		green("create", "instance", "box", "--name", name, "--volume", name+":/data", "--wait")
		green("exec", name, "--", "sh", "-c", "head -c 300000 /dev/urandom >/data/random")
	}
	contents := d.contents()
	green("stop", "instance", "asleep", "--wait")
	d.passed("set-up")
	return contents
}

// contents describes all that the tenants have.
func (d *disaster) contents() string {
	d.Helper()
	const rows = "select count(*), md5(string_agg(note::text, ',' order by note)) from notes"
	lines := []string{
		d.sql("pg", rows),
		d.sql("shop-db-1", rows),
		d.ciao("--tenant", "blue", "exec", "pg", "--", "cat", "/run/secrets/token", "/dumps/file"),
		d.until(`token=[-0-9a-f]{36}\.`, "--tenant", "blue", "logs", "guest"),
		d.until("ready", "--tenant", "blue", "show", "service", "shop-db", "-f", "{{.state}}"),
		d.ciao("list", "users", "-f", "{{.id}}"),
		d.ciao("list", "images", "-f", "{{.name}} {{.digest}}"),
		d.ciao("list", "instances", "-f", "{{.name}} {{.id}} {{.addresses}}"),
	}
	for _, name := range []string{"asleep", "files"} {
		lines = append(lines, d.until("^[0-9a-f]{32}", "--tenant", "green", "exec", name, "--", "md5sum", "/data/random"))
	}
	return strings.Join(lines, "\n")
}

// restore restores the cluster on two machines, and tests the failures along the way.
func (d *disaster) restore(first, second computer) {
	restore := []string{"init", "--restore", d.vault, "--password-file", d.key}
	first.refuses(d.ctx, "wrong password", "init", "--restore", d.vault, "--password-file", d.write("wrong.key", "wrong"))
	first.refuses(d.ctx, "mounted", "init", "--restore", d.files, "--password-file", d.key)
	if _, err := os.Stat(first.ClusterFile()); err == nil {
		d.Error("a refused restore has written a cluster file")
	}
	killed := first.command(d.ctx, restore...)
	require.NoError(d, killed.Start())
	machinetest.Eventually(d, "the restore fetches the store", settleLimit, func() bool {
		_, err := os.Stat(filepath.Join(first.Root, "var/lib/ciao/controller/images/archive"))
		return err == nil || first.Joined()
	})
	_, _ = killed.Process.Kill(), killed.Wait() // it may have finished

	if said := d.enrol(first, restore...); !strings.Contains(said, "data of 6 volumes and instances") || strings.Contains(said, "warning") {
		d.Errorf("init says:\n%s", said)
	}
	d.joinWithoutMount(second)
	d.fails("not the same directory on "+second.name, "store", "settle")
	second.losesPower()
	d.enrol(second, d.join(second)...)
	if placed := d.ciao("list", "instances", "-f", "{{.node}}"); placed != "" {
		d.Errorf("instances are placed before the store is settled: %s", placed)
	}
	d.ciao("store", "settle")
	d.until(`^(ready\n?){6}$`, "list", "restores", "-f", "{{.state}}")
	d.until("^stopped$", "--tenant", "green", "show", "instance", "asleep", "-f", "{{.state}}")
	d.ciao("--tenant", "green", "start", "instance", "asleep", "--wait")
}

// resticAlone compares a restored volume with the files that restic reads using only the cluster's
// password.
func (d *disaster) resticAlone() {
	restic := func(repository, password string, args ...string) []byte {
		out, err := exec.CommandContext(d.ctx, "restic", append([]string{"--no-cache", "--no-lock", "-r", repository, "-p", password}, args...)...).Output()
		require.NoError(d, err)
		return out
	}
	var manifest clusterbackup.Manifest
	require.NoError(d, json.Unmarshal(restic(d.vault, d.key, "dump", "latest", "/cluster/manifest.json"), &manifest))
	green := manifest.Tenants[slices.IndexFunc(manifest.Tenants, func(t clusterbackup.Tenant) bool { return t.Name == "green" })]
	compared := 0
	for _, b := range green.Backups {
		if part := b.Parts[0]; part.Role == cluster.PartVolume {
			target := filepath.Join(d.files, "restic", part.Name)
			restic(filepath.Join(d.vault, green.Folder), d.write("green.key", green.Password), "restore", part.ID, "--target", target)
			sum := strings.Fields(d.ciao("--tenant", "green", "exec", part.Name, "--", "md5sum", "/data/random"))[0]
			shell(d, `md5sum <"$1"/files/random | grep "$2"`, target, sum)
			compared++
		}
	}
	if compared != 2 {
		d.Errorf("the manifest lists %d volumes of tenant green, want 2", compared)
	}
}

// loseNode rolls a volume back to its backup. The newer copy is kept when its node returns.
func (d *disaster) loseNode(victim computer) {
	green := func(args ...string) string { return d.ciao(append([]string{"--tenant", "green"}, args...)...) }
	blue := func(args ...string) { d.ciao(append([]string{"--tenant", "blue"}, args...)...) }
	blue("compose", "-f", filepath.Join(d.files, "shop/compose.yaml"), "down", "-v")
	blue("delete", "instance", "--all", "--wait")
	blue("delete", "volume", "dumps")
	green("delete", "instance", "--all", "--wait")
	first := d.ciao("list", "nodes", "-f", `{{if and (eq .state "ready") (ne .hostname "`+victim.name+`")}}{{.id}}{{end}}`)
	d.ciao("evacuate", first, "--wait")
	for _, name := range []string{"saved", "unsaved"} {
		green("create", "volume", name, "--size", "8MiB")
		green("create", "instance", "box", "--name", name, "--volume", name+":/data", "--wait")
		green("exec", name, "--", "sh", "-c", "echo old >/data/note")
		if name == "saved" {
			d.ciao("backup", "--repository", "vault", "--wait")
		}
	}
	green("exec", "saved", "--", "sh", "-c", "echo new >/data/note")
	d.until("^$", "--tenant", "blue", "list", "backups", "-f", "{{.name}}") // the only archive no longer needs them
	d.ciao("uncordon", first)

	victim.losesPower()
	d.until("missing", "show", "node", victim.name, "-f", "{{.state}}")
	if said := d.ciao("evacuate", "--lost", "--restore", victim.name, "-f", "{{.unrestored}}"); !strings.Contains(said, "volume unsaved of tenant green") {
		d.Errorf("the evacuation does not name the volume without a backup: %s", said)
	}
	d.until("^old$", "--tenant", "green", "exec", "saved", "--", "cat", "/data/note")
	d.until("^failed$", "--tenant", "green", "show", "instance", "unsaved", "-f", "{{.state}}")

	victim.once(d.ctx, d.join(victim)...)
	d.until("(?m)^saved$", "--tenant", "green", "list", "deletions", "-f", "{{.name}}")
	d.ciao("uncordon", victim.name)
	green("undelete", "volume", "saved", "--as", "newer")
	green("create", "instance", "box", "--name", "reader", "--volume", "newer:/data", "--wait")
	if newer, live := green("exec", "reader", "--", "cat", "/data/note"), green("exec", "saved", "--", "cat", "/data/note"); newer != "new" || live != "old" {
		d.Errorf("the returned copy has %q and the volume %q, want new and old", newer, live)
	}

	// It is lost again, and is then the only node that the restore can use.
	d.ciao("backup", "--repository", "vault", "--wait")
	green("exec", "reader", "--", "sh", "-c", "echo newest >/data/note; sync")
	d.ciao("evacuate", first)
	victim.losesPower()
	d.until("missing", "show", "node", victim.name, "-f", "{{.state}}")
	d.fails("restoring volume newer", "evacuate", "--lost", "--restore", victim.name, "--wait", "--timeout", "5s")
	d.ciao("uncordon", victim.name)
	victim.once(d.ctx, d.join(victim)...)
	d.until("^new$", "--tenant", "green", "exec", "reader", "--", "cat", "/data/note")
	d.until("(?m)^newer$", "--tenant", "green", "list", "deletions", "-f", "{{.name}}")
	green("undelete", "volume", "newer", "--as", "newest")
	green("create", "instance", "box", "--name", "last", "--volume", "newest:/data", "--wait")
	if kept := green("exec", "last", "--", "cat", "/data/note"); kept != "newest" {
		d.Errorf("the copy that the restore has replaced has %q", kept)
	}
}
