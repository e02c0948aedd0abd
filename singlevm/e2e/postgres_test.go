package e2e

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/bat/programs"
	"github.com/ciaocloud/ciao/bat/programs/programstest"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/terminal"
	"github.com/ciaocloud/ciao/internal/wait"
	"github.com/ciaocloud/ciao/singlevm"
)

const (
	postgresMiB  = 256
	tablesVolume = "tables" // mounted at /tables
	// Small buffers and frequent checkpoints keep all files changing.
	postgresCommand = programs.Start + " -c shared_buffers=4MB -c min_wal_size=4MB -c max_wal_size=8MB -c dynamic_shared_memory_type=sysv"
	postgresPrelude = "exec 2>&1; export PATH=/usr/local/bin:/usr/bin:/usr/sbin PGUSER=postgres; "
	createTables    = `mkdir /tables/space; chown postgres /tables/space
		psql -c "create tablespace tables location '/tables/space'"
		pgbench --initialize --quiet --init-steps dtGvp --tablespace tables --index-tablespace tables
		psql -c 'create extension amcheck; create table mark as select 0 as step'`
)

// postgres is an instance that runs PostgreSQL.
type postgres struct {
	*testing.T
	tenant   *client.Client
	instance api.Instance
	key      bat.Key // of a VM
}

// postgresInContainer keeps the write-ahead log in the image's VOLUME.
func postgresInContainer(t *testing.T, tenant *client.Client) *postgres {
	p := &postgres{T: t, tenant: tenant}
	p.upload(api.CreateImage{Name: "postgresql"}, programstest.Image(t, programs.PostgreSQL).Archive)
	_, err := tenant.CreateVolume(t.Context(), api.CreateVolume{Name: tablesVolume, SizeMiB: 128})
	require.NoError(t, err)
	workload := api.CreateWorkload{Kind: cluster.KindContainer, Image: "postgresql", Command: strings.Fields(postgresCommand)}
	p.launch(workload, api.InstanceVolume{Volume: tablesVolume, Target: "/tables"})
	p.must(createTables)
	return p
}

// postgresGuest runs the files of the container image in the guest tiny, whose own file system has
// no journal. The first volume has those files and the write-ahead log.
const postgresGuest = `#cloud-config
ssh_authorized_keys: [%s]
bootcmd:
- |
  mount -t ext4 /dev/vdb /mnt && mount -t ext4 /dev/vdc /mnt/tables && mount -t proc none /mnt/proc && mount -o bind /dev /mnt/dev &&
    PATH=/usr/local/bin:/usr/bin:/usr/sbin:/bin chroot /mnt %s &
`

func postgresInVM(t *testing.T, tenant *client.Client) *postgres {
	require.QEMU(t)
	require.Command(t, "mke2fs", "tar", "unshare")
	key, err := bat.NewKey("root")
	require.NoError(t, err)
	p := &postgres{T: t, tenant: tenant, key: key}
	files := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(files, "tables"), 0o755))
	p.tool("tar", "--numeric-owner", "-C", files, "-xf", programstest.Image(t, programs.PostgreSQL).Tar)
	// An emulated guest would need a minute to create the database.
	create := fmt.Sprintf("%s -c listen_addresses= & until pg_isready; do kill -0 $!; usleep 100000; done; %s; kill -INT $!; wait $!", postgresCommand, createTables)
	p.tool("unshare", "--mount", "--ipc", "--pid", "--kill-child", "sh", "-ec",
		`mount -t proc none "$0/proc"; mount --rbind /dev "$0/dev"; exec chroot "$0" /bin/sh -ec "$1"`, files, postgresPrelude+create)
	p.disk(tablesVolume, filepath.Join(files, "tables"), "128M")
	require.NoError(t, os.RemoveAll(filepath.Join(files, "tables", "space")))
	p.disk("system", files, "192M")
	workload := api.CreateWorkload{Kind: cluster.KindVM, Image: singlevm.TinyImage, CloudInit: fmt.Sprintf(postgresGuest, key.Public(), postgresCommand)}
	p.launch(workload, api.InstanceVolume{Volume: "system"}, api.InstanceVolume{Volume: tablesVolume})
	return p
}

func (p *postgres) tool(program string, args ...string) {
	if said, err := exec.CommandContext(p.Context(), program, args...).CombinedOutput(); err != nil {
		p.Fatalf("%s: %v: %s", program, err, said)
	}
}

// disk creates a volume with an ext4 file system that has the files of a directory.
func (p *postgres) disk(name, directory, size string) {
	raw, packed := filepath.Join(p.TempDir(), "raw"), filepath.Join(p.TempDir(), "qcow2")
	p.tool("mke2fs", "-q", "-t", "ext4", "-b", "4096", "-d", directory, raw, size)
	p.tool("qemu-img", "convert", "-f", "raw", "-O", "qcow2", raw, packed)
	p.upload(api.CreateImage{Name: name, Format: cluster.FormatQcow2}, packed)
	_, err := p.tenant.CreateVolume(p.Context(), api.CreateVolume{Name: name, Image: name})
	require.NoError(p, err)
}

func (p *postgres) upload(request api.CreateImage, path string) {
	file, err := os.Open(path)
	require.NoError(p, err)
	defer file.Close()
	info, err := file.Stat()
	require.NoError(p, err)
	request.Bytes = info.Size()
	_, err = p.tenant.CreateImage(p.Context(), request)
	require.NoError(p, err)
	_, err = p.tenant.UploadImage(p.Context(), request.Name, 0, file)
	require.NoError(p, err)
}

func (p *postgres) launch(workload api.CreateWorkload, volumes ...api.InstanceVolume) {
	workload.Name, workload.StopGrace, workload.Requirements = "postgresql", "10s", api.Requirements{VCPUs: 1, MemoryMiB: postgresMiB}
	_, err := p.tenant.CreateWorkload(p.Context(), workload)
	require.NoError(p, err)
	made, err := p.tenant.CreateInstances(p.Context(), api.CreateInstances{Workload: workload.Name, Name: "db", Volumes: volumes})
	require.NoError(p, err)
	p.instance = made[0]
	p.awaitServer()
}

// shell runs a script beside the server, and returns both outputs.
func (p *postgres) shell(ctx context.Context, script string) (string, error) {
	script = postgresPrelude + script
	if p.instance.Kind == cluster.KindVM {
		return p.login(ctx, "chroot /mnt sh -ec "+terminal.Quote(script))
	}
	var out strings.Builder
	code, err := p.tenant.Exec(ctx, p.instance.ID, client.Execution{Command: []string{"sh", "-ec", script}, Output: &out, Errors: &out})
	if err == nil && code != 0 {
		err = fmt.Errorf("exit code %d", code)
	}
	return strings.TrimSpace(out.String()), err
}

func (p *postgres) login(ctx context.Context, command string) (string, error) {
	now, err := p.tenant.Instance(ctx, p.instance.ID)
	if err != nil || now.SSH == nil {
		return "", errors.Join(err, errors.New("the VM has no SSH endpoint"))
	}
	return p.key.Run(ctx, net.JoinHostPort(now.SSH.Host, strconv.Itoa(now.SSH.Port)), command)
}

func (p *postgres) must(script string) string {
	p.Helper()
	ctx, cancel := context.WithTimeout(p.Context(), commandLimit)
	defer cancel()
	said, err := p.shell(ctx, script)
	if err != nil {
		p.fail("%s: %v: %s", script, err, said)
	}
	return said
}

func (p *postgres) fail(format string, args ...any) {
	p.Helper()
	var log strings.Builder
	err := p.tenant.Logs(p.Context(), p.instance.ID, client.Logs{Tail: 40}, &log)
	p.Fatalf("%s: %s\nits log (%v):\n%s", p.instance.Name, fmt.Sprintf(format, args...), err, &log)
}

func (p *postgres) query(sql string) string {
	p.Helper()
	return p.must("psql -qAt -F ' ' -v ON_ERROR_STOP=1 -c " + terminal.Quote(sql))
}

// awaitServer waits until the instance is active, and its server has recovered.
func (p *postgres) awaitServer() {
	p.Helper()
	ctx, cancel := context.WithTimeout(p.Context(), commandLimit/2)
	defer cancel()
	if _, err := p.tenant.Wait(ctx, []api.Instance{p.instance}, client.Active, nil); err != nil {
		p.fail("%v", err)
	}
	for {
		attempt, done := context.WithTimeout(ctx, 30*time.Second)
		said, err := p.shell(attempt, "for try in 1 2 3 4 5; do pg_isready && exit; usleep 200000; done; exit 1")
		if done(); err == nil {
			return
		}
		if wait.Sleep(ctx, 500*time.Millisecond) != nil {
			p.fail("the server is not ready: %v: %s", err, said)
		}
	}
}

// startPgbench returns a function that ends pgbench, and fails if it had ended before.
func (p *postgres) startPgbench() (stop func() error) {
	ctx, cancel := context.WithCancel(p.Context())
	ended := make(chan string, 1)
	go func() {
		said, err := p.shell(ctx, "exec env PGAPPNAME=load pgbench --no-vacuum --client 4 --rate 500 --time 86400")
		ended <- fmt.Sprint(err, ": ", said)
	}()
	return func() error {
		defer cancel()
		if p.query("select count(pg_terminate_backend(pid, 60000)) from pg_stat_activity where application_name = 'load'") != "4" {
			cancel()
			return fmt.Errorf("pgbench has lost clients: %s", <-ended)
		}
		return nil
	}
}

func (p *postgres) committed() int { return p.awaitCommits(0) }

// awaitCommits waits until a total number of transactions is committed, and returns the count.
func (p *postgres) awaitCommits(least int) int {
	p.Helper()
	const count = "select count(*) from pgbench_history"
	said := p.query(fmt.Sprintf("do 'begin while (%s) < %d loop perform pg_sleep(0.05); end loop; end'; %[1]s", count, least))
	n, err := strconv.Atoi(said)
	require.NoError(p, err)
	return n
}

// ledger identifies a state of the database.
type ledger struct{ step, transactions, balance int }

// audit reads every table, which verifies the checksums of its pages, compares the indexes with
// their tables, and fails unless the four sums of pgbench agree.
func (p *postgres) audit() (l ledger) {
	p.Helper()
	said := p.query(`select (select step from mark), count(*), coalesce(sum(delta), 0),
		(select sum(abalance) from pgbench_accounts), (select sum(tbalance) from pgbench_tellers), (select sum(bbalance) from pgbench_branches),
		(select count(*) from pgbench_accounts), (select count(bt_index_check(oid, true)) from pg_class where relname like 'pgbench%pkey')
		from pgbench_history`)
	var accounts, tellers, branches, rows, indexes int
	_, err := fmt.Sscan(said, &l.step, &l.transactions, &l.balance, &accounts, &tellers, &branches, &rows, &indexes)
	if err != nil || accounts != l.balance || tellers != l.balance || branches != l.balance || rows != 100_000 || indexes != 3 {
		p.fail("inconsistent (%v): step, transactions, the sums of history, accounts, tellers and branches, accounts and indexes are %s", err, said)
	}
	return l
}

// growFileSystem lets a guest use all of its volume of tables.
func (p *postgres) growFileSystem(sizeMiB int64) {
	if p.instance.Kind != cluster.KindVM {
		return
	}
	ctx, cancel := context.WithTimeout(p.Context(), commandLimit)
	defer cancel()
	script := fmt.Sprintf("until [ $(cat /sys/block/vdc/size) = %d ]; do usleep 100000; done; /sbin/resize2fs /dev/vdc 2>&1", sizeMiB<<20/512)
	if said, err := p.login(ctx, script); err != nil {
		p.fail("grow the file system: %v: %s", err, said)
	}
}

// purge erases the instance and its volumes.
func (p *postgres) purge(ctx context.Context) {
	volumes, err := p.tenant.Volumes(ctx)
	require.NoError(p, err)
	_, err = p.tenant.Purging().DeleteInstance(ctx, p.instance.ID)
	require.NoError(p, err)
	_, err = p.tenant.Wait(ctx, []api.Instance{p.instance}, client.Deleted, nil)
	require.NoError(p, err)
	for _, v := range volumes {
		if v.Instance == p.instance.ID {
			require.NoError(p, p.tenant.Purging().DeleteVolume(ctx, v.ID))
		}
	}
}
