package e2e

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/node/data/restic/restictest"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// A container and a VM are backed up to S3 while daemons are killed. Another tenant attaches the
// repository and restores from it, restic alone reads the same files, and damage is found.
func TestMachineBackups(t *testing.T) {
	require.Slow(t)
	if require.RanOnOwnMachine(t) {
		return
	}
	b := &backupStory{machine: newMachine(t), files: t.TempDir()}
	ctx, cancel := context.WithTimeout(t.Context(), 2*commandLimit)
	defer cancel()
	b.must("setup")
	b.blue = b.user("blue")
	host, _, _ := net.SplitHostPort(b.blue.Address())
	b.server = restictest.S3At(t, net.ParseIP(host))
	b.prepare(ctx)
	b.createRepository()
	b.backUpUnderKills(ctx)
	b.readElsewhere(ctx)
	b.findDamage()
	b.cleanup()
	b.restored("backups")
}

type backupStory struct {
	*machine
	files  string
	blue   *client.Client
	server *restictest.Server
	access []string // flags
}

// ciao runs a command of a user or, with --admin, of an operator for that user's tenant.
func (b *backupStory) ciao(code int, tenant string, args ...string) string {
	b.Helper()
	as := paths.Client(tenant)
	command := exec.Command(b.program("ciao"), append([]string{"--tenant", tenant}, args...)...)
	command.Dir, command.Env = b.files, append(os.Environ(), client.EnvController+"="+as.Controller, client.EnvCA+"="+as.CA,
		client.EnvClientCert+"="+as.Certificate, client.EnvAdminCert+"="+paths.Client(singlevm.OperatorName).Certificate)
	got := b.run(command)
	b.Logf("ciao %s\n%s%s", strings.Join(args, " "), got.out, got.err)
	if got.code != code && (code >= 0 || got.code == 0) {
		b.Fatalf("the exit code is %d", got.code)
	}
	return got.out + got.err
}

const anyFailure = -1

func (b *backupStory) file(name, text string) string {
	require.NoError(b, os.WriteFile(filepath.Join(b.files, name), []byte(text), 0o600))
	return name
}

func (b *backupStory) prepare(ctx context.Context) {
	busybox, err := b.blue.Workload(ctx, singlevm.BusyboxWorkload)
	require.NoError(b, err)
	b.ciao(0, "blue", "create", "workload", b.file("db.yaml", "name: db\nkind: container\nimage: "+busybox.Image+"\ncommand: [sleep, '9999']\n"+
		"snapshot: {before: [sh, -c, 'test ! -e /broken && touch /begun && while test -e /wait; do sleep 0.1; done']}\n"))
	b.ciao(0, "blue", "create", "workload", b.file("vm.yaml", "name: vm\nkind: vm\nimage: "+singlevm.TinyImage+"\nrequirements: {memory_mib: 128}\nstop_grace: 1s\n"))
	b.ciao(0, "blue", "create", "volume", "data", "--size", "8MiB")
	b.ciao(0, "blue", "create", "instance", "db", "--name", "db", "--volume", "data:/data", "--wait")
	b.ciao(0, "blue", "create", "instance", "vm", "--name", "vm", "--wait")
}

func (b *backupStory) shell(script string) { b.ciao(0, "blue", "exec", "db", "--", "sh", "-c", script) }

func (b *backupStory) createRepository() {
	b.access = []string{"--credentials", b.file("s3.env", b.server.Credentials()), "--ca-file", b.file("ca.pem", b.server.Repository.Access.CA), "--password-file", "key"}
	create := slices.Concat([]string{"create", "repository", "offsite", b.server.At("blue"), "--keep", "last=1"}, b.access)
	b.ciao(anyFailure, "blue", create...) // a tenant cannot name one of the cluster's machines
	create = append(create, "--admin")
	b.ciao(2, "blue", slices.Concat(create[:7], []string{b.file("wrong.env", "AWS_ACCESS_KEY_ID=wrong\nAWS_SECRET_ACCESS_KEY=wrong")}, create[8:])...)
	b.ciao(2, "blue", slices.Concat(create[:3], []string{b.server.At("ready")}, create[4:])...) // it has another password
	if left := b.ciao(0, "blue", "list", "repositories", "-f", "{{.name}}"); left != "" {
		b.Fatalf("refused repositories are listed: %s", left)
	}
	b.ciao(0, "blue", create...)
}

func (b *backupStory) backUpUnderKills(ctx context.Context) {
	b.shell("echo first > /data/file")
	b.ciao(0, "blue", "backup", "--wait")
	for _, victim := range []string{"controller", "launcher"} {
		b.shell("echo " + victim + " > /data/file; rm /begun; touch /wait")
		r, err := b.blue.StartBackup(ctx, "offsite", api.StartBackup{Instances: []string{"db"}})
		require.NoError(b, err)
		b.shell("until test -e /begun; do sleep 0.1; done")
		machinetest.Kill(b, b.daemon(victim)...)
		machinetest.Eventually(b, "the instance answers again", commandLimit, func() bool {
			as := paths.Client("blue")
			return b.run(exec.Command(b.program("ciao"), "--controller", as.Controller, "--cert", as.Certificate, "--ca-cert", as.CA, "exec", "db", "--", "rm", "-f", "/wait")).code == 0
		})
		_, err = b.blue.AwaitBackup(ctx, r)
		require.NoError(b, err)
	}
	b.shell("touch /broken")
	if said := b.ciao(1, "blue", "backup", "--wait"); !strings.Contains(said, "partial") || !strings.Contains(said, "instance db: ") {
		b.Error("a failed hook is not reported")
	}
	machinetest.Eventually(b, "retention has left one backup of each instance, and the failed one", commandLimit, func() bool {
		all, err := b.blue.Backups(ctx)
		return err == nil && len(all) == 3
	})
	oldest := strings.Fields(b.ciao(0, "blue", "list", "backups", "--deleted", "--search", "db-2", "-f", "{{.name}}"))[0]
	b.ciao(0, "blue", "undelete", "backup", oldest)
	b.ciao(0, "blue", "create", "volume", "undeleted", "--from", oldest, "--part", "/data", "--wait")
	b.ciao(0, "blue", "delete", "backup", oldest)
	b.ciao(0, "blue", "update", "repository", "offsite", "--purge")
	machinetest.Eventually(b, "the deleted backups are erased", commandLimit, func() bool {
		all, err := b.blue.DeletedBackups(ctx)
		return err == nil && len(all) == 0
	})
	b.ciao(1, "blue", "backup", "--instance", "db", "--wait") // it waits for the pruning; the hook is still broken
	b.ciao(0, "blue", "list", "volumes")
	b.ciao(0, "blue", "show", "repository", "offsite")
}

func (b *backupStory) readElsewhere(ctx context.Context) {
	b.ciao(0, "green", slices.Concat([]string{"create", "repository", "theirs", b.server.At("blue"), "--admin"}, b.access)...)
	b.ciao(4, "green", "update", "repository", "theirs", "--take-over")
	b.ciao(0, "green", "list", "backups")
	all, err := b.user("green").Backups(ctx)
	require.NoError(b, err)
	if len(all) != 2 || slices.ContainsFunc(all, func(one api.Backup) bool { return one.State != cluster.CopyReady }) {
		b.Fatalf("the attached repository has %+v", all)
	}
	for _, one := range all {
		b.ciao(0, "green", "create", "instance", "--from", one.Name, "--wait")
		_, commands, _ := strings.Cut(b.ciao(0, "green", "show", "backup", one.Name), "without ciao:\n")
		keys := b.server.Repository.Access
		commands = strings.NewReplacer("=FILE", "=key", "=KEY", "="+keys.AccessKeyID, "=SECRET", "="+keys.SecretAccessKey,
			"restic ", "restic --no-cache --cacert ca.pem ").Replace(commands)
		script := exec.Command("sh", "-ec", commands)
		script.Dir = b.files
		if got := b.run(script); got.code != 0 {
			b.Fatalf("restic alone: %+v", got)
		}
	}
	alone, _ := filepath.Glob(filepath.Join(b.files, "db-*-data", "files", "file"))
	if len(alone) != 1 {
		b.Fatalf("restic restored %q", alone)
	}
	text, _ := os.ReadFile(alone[0])
	if restored := b.ciao(0, "green", "exec", "db", "--", "cat", "/data/file"); restored != "launcher\n" || string(text) != restored {
		b.Errorf("ciao restored %q, and restic %q", restored, text)
	}
}

func (b *backupStory) findDamage() {
	b.ciao(0, "blue", "backup", "--verify", "--wait")
	packs, _ := filepath.Glob(filepath.Join(b.server.Directory, "blue", "data", "*", "*"))
	for _, pack := range packs {
		data, err := os.ReadFile(pack)
		require.NoError(b, err)
		data[0]++
		require.NoError(b, os.WriteFile(pack, data, 0o600))
	}
	if said := b.ciao(1, "blue", "backup", "--verify", "--wait"); !strings.Contains(said, "is damaged") {
		b.Error("the damage is not reported")
	}
}
