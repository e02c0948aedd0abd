package cli_test

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/controller/data/backup/backuptest"
	"github.com/ciaocloud/ciao/internal/require"
)

const (
	shopBucket = "s3:https://s3.example.com/shop"
	shopSecret = "very-secret-access-key"
)

// withRepository starts a cluster whose tenant has an instance with a volume, and a repository. It
// returns the flags that open the repository.
func withRepository(t *testing.T) (a *apiservertest.API, access []string) {
	a = apiservertest.NewCluster(t)
	become(t, a)
	works(t, "create", "workload", file(t, "name: busybox\nkind: container\nimage: busybox\n"))
	works(t, "create", "volume", "data", "--size", "1MiB")
	works(t, "create", "instance", "busybox", "--name", "db", "--volume", "data:/data", "--wait")
	refuses(t, 4, []string{"backup"}, "ciao create repository", "ciao store backup")
	access = []string{"--credentials", file(t, "AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY="+shopSecret), "--password-file", filepath.Join(t.TempDir(), "key")}
	works(t, append([]string{"create", "repository", "offsite", shopBucket, "--keep", "daily=7, last=2"}, access...)...)
	return a, access
}

func includes(t *testing.T, text string, wanted ...string) {
	t.Helper()
	for _, part := range wanted {
		if !strings.Contains(text, part) {
			t.Errorf("%q is not in:\n%s", part, text)
		}
	}
}

func TestBackupCommands(t *testing.T) {
	parallel(t)
	a, access := withRepository(t)
	key, err := os.ReadFile(access[3])
	require.NoError(t, err)
	if info, _ := os.Stat(access[3]); len(key) < 40 || info.Mode().Perm() != 0o600 {
		t.Errorf("the password has %d bytes and the mode %s", len(key), info.Mode())
	}
	if strings.Contains(works(t, "list", "volumes"), "BACKED UP") {
		t.Error("the list of volumes has changed although there are no backups")
	}
	refuses(t, 3, []string{"backup", "--instance", "bd"}, "ciao list instances")
	refuses(t, 3, []string{"backup", "--repository", "nothing"}, "ciao list repositories")
	refuses(t, 2, []string{"update", "repository", "offsite", "--keep", "7"}, "daily=7")
	refuses(t, 2, []string{"update", "repository", "offsite", "--password-file", file(t, "another-password")}, "wrong")
	includes(t, works(t, "update", "repository", "offsite", "--schedule", "@yearly"), "last=2,daily=7", "@yearly")
	works(t, "backup", "--wait")
	includes(t, works(t, "list", "volumes"), "BACKED UP")
	name := decode[api.List[api.Backup]](t, works(t, "list", "backups", "-o", "json")).Items[0].Name
	includes(t, works(t, "show", "backup", name), "instance db", "RESTIC_REPOSITORY="+shopBucket, "--target "+name+"-data")
	works(t, "backup", "--verify", "--wait")

	includes(t, ciao(t, "delete", "repository", "offsite").err, "stay at "+shopBucket)
	refuses(t, 2, []string{"create", "repository", "again", shopBucket, access[0], access[1], access[2], file(t, "another-password")}, "wrong")
	includes(t, ciao(t, append([]string{"create", "repository", "again", shopBucket}, access...)...).err, "--take-over")
	includes(t, works(t, "list", "backups"), name)
	refuses(t, 4, []string{"backup"}, "--take-over")
	works(t, "update", "repository", "again", "--take-over")
	includes(t, ciao(t, "delete", "backup", name).err, "undelete backup "+name)
	refuses(t, 3, []string{"show", "backup", name}, "not found")
	refuses(t, 3, []string{"rollback", "instance", "db", "--to", name}, "ciao undelete backup "+name)
	refuses(t, 3, []string{"undelete", "backup", name, "typo"}, "nothing was done")
	includes(t, works(t, "list", "backups", "--deleted"), name, "6d")
	includes(t, works(t, "undelete", "backup", name), "ready", "does not expire before")
	works(t, "delete", "backup", name)
	works(t, "delete", "backup", name, "--purge")
	a.Until("the backup is erased", func() bool { return works(t, "list", "backups", "--deleted", "-f", "{{.id}}") == "" })
	works(t, "update", "repository", "again", "--purge")
	includes(t, works(t, "list", "events"), "is erasing its deleted backups")
	a.Until("the backup is gone", func() bool { return works(t, "list", "backups", "-f", "{{.id}}") == "" })

	a.Until("the audit log has the deletion", func() bool { return strings.Contains(works(t, "list", "audit"), "delete-backup") })
	for _, noun := range []string{"repositories", "events", "audit"} {
		if text := works(t, "list", noun, "-o", "json"); strings.Contains(text, shopSecret) || strings.Contains(text, strings.TrimSpace(string(key))) {
			t.Errorf("a secret is in the list of %s", noun)
		}
	}
}

func TestFailedBackupsAreLoud(t *testing.T) {
	parallel(t)
	a, _ := withRepository(t)
	a.Repositories.With(shopBucket, func(r *backuptest.Repository) {
		r.Failure, r.Damage = errors.New("the hook printed hunter2"), "a pack is missing"
	})
	for says, args := range map[string][]string{"instance db: ": {"backup", "--wait"}, "a pack is missing": {"backup", "--verify", "--wait"}} {
		if got := ciao(t, args...); got.code != 1 || !strings.Contains(got.err, says) {
			t.Errorf("%q: %+v", args, got)
		}
	}
	includes(t, works(t, "show", "repository", "offsite"), "damaged", "hunter2")
	metrics, err := io.ReadAll(a.Get(a.Operator(), "/metrics").Body)
	require.NoError(t, err)
	includes(t, string(metrics), "ciao_controller_failing_repositories 1", "ciao_controller_damaged_repositories 1", "ciao_controller_overdue_repositories 0")

	viewer := a.As(cluster.RoleViewer, apiservertest.Blue)
	repositories, err := viewer.Repositories(t.Context())
	require.NoError(t, err)
	backups, err := viewer.Backups(t.Context())
	require.NoError(t, err)
	if seen, _ := json.Marshal([]any{repositories, backups}); len(backups) != 1 || strings.Contains(string(seen)+works(t, "list", "events"), "hunter2") {
		t.Errorf("a viewer sees the output of a hook: %s", seen)
	}
	if others, err := a.Client(a.Tenant(apiservertest.Green)).Backups(t.Context()); err != nil || len(others) > 0 {
		t.Errorf("another tenant sees %+v, %v", others, err)
	}
}

func TestOnlyOperatorsNameDirectories(t *testing.T) {
	parallel(t)
	_, access := withRepository(t)
	create := []string{"create", "repository", "local", "/mnt/backup/blue", access[2], access[3]}
	refuses(t, 5, create, "operator")
	works(t, append(create, "--admin", "--tenant", "blue")...)
	works(t, "update", "repository", "local", "--keep", "all")
	includes(t, works(t, "backup", "--wait"), "local", "offsite")
}

func TestWayBackFromADamagedRepository(t *testing.T) {
	parallel(t)
	a, access := withRepository(t)
	a.Repositories.With(shopBucket, func(r *backuptest.Repository) { r.Damage = "a pack is missing" })
	for _, args := range [][]string{{"backup", "--verify", "--wait"}, {"backup", "--wait"}} {
		if got := ciao(t, args...); got.code != 1 || !strings.Contains(got.err, "new repository") {
			t.Errorf("%q: %+v", args, got)
		}
	}
	includes(t, works(t, "list", "backups"), "may not be restorable")
	works(t, append([]string{"create", "repository", "fresh", shopBucket + "2"}, access...)...)
	works(t, "backup", "--repository", "fresh", "--wait")
	works(t, "delete", "repository", "offsite")
	works(t, append([]string{"create", "repository", "old", shopBucket}, access...)...)
	works(t, "backup", "--wait")
	includes(t, works(t, "list", "backups"), "old", "fresh")
}

func TestBackupsWaitTheirTurn(t *testing.T) {
	a, _ := withRepository(t)
	c, began, release := a.Client(a.Tenant(apiservertest.Blue)), make(chan struct{}), make(chan struct{})
	go a.Repositories.With(shopBucket, func(*backuptest.Repository) { close(began); <-release }) // no backup can finish
	<-began
	works(t, "backup")
	refuses(t, 4, []string{"backup"}, "unfinished")
	got := ciao(t, "backup", "--wait", "--timeout", "100ms")
	if close(release); !strings.Contains(got.err, "not finished yet") {
		t.Errorf("it has not waited: %+v", got)
	}
	works(t, "backup", "--wait")
	if r, err := c.Repository(t.Context(), "offsite"); err != nil || r.Run.Number != 2 {
		t.Errorf("got %+v, %v", r.Run, err)
	}
}

func TestMistakesWithBackups(t *testing.T) {
	parallel(t)
	a, access := withRepository(t)
	typo := filepath.Join(t.TempDir(), "typo")
	refuses(t, 2, []string{"create", "repository", "again", shopBucket, access[0], access[1], access[2], typo}, "the --password-file does not")
	if _, err := os.Stat(typo); err == nil {
		t.Error("the useless password has stayed")
	}
	refuses(t, 3, strings.Fields("rollback volume date --to latest"), "undelete volume")

	a.Repositories.With(shopBucket, func(r *backuptest.Repository) { r.Warnings = []string{"it has holes"} })
	includes(t, ciao(t, "backup", "--volume", "data", "--wait").err, "it has holes")
	name := strings.TrimSpace(works(t, "list", "backups", "-f", "{{.name}}"))
	works(t, "create", "volume", "other", "--size", "1MiB")
	refuses(t, 2, []string{"rollback", "volume", "other", "--to", name}, "create volume --from")
	works(t, "update", "volume", "data", "--backup=false")
	refuses(t, 4, strings.Fields("backup --instance db"), "volume data is left out")
}
