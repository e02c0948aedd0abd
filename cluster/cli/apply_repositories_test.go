package cli_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/internal/require"
)

const (
	shopPassword = "correct-horse-battery"
	shopManifest = `name: shop
repositories:
  - name: offsite
    address: ` + shopBucket + `/
    password_file: offsite.key
    credentials_file: s3.env
    schedule: '@yearly'
    keep: {daily: 7}
`
)

// besideSecrets writes a manifest and the files that shopManifest names. The edits apply to all.
func besideSecrets(t *testing.T, edits ...string) (manifest string) {
	directory := t.TempDir()
	for name, text := range map[string]string{
		"shop.yaml":   shopManifest,
		"offsite.key": shopPassword + "\r\n",
		"s3.env":      "AWS_ACCESS_KEY_ID=first-id\nAWS_SECRET_ACCESS_KEY=" + shopSecret,
	} {
		require.NoError(t, os.WriteFile(filepath.Join(directory, name), []byte(strings.NewReplacer(edits...).Replace(text)), 0o600))
	}
	return filepath.Join(directory, "shop.yaml")
}

// appliesRepository runs apply, and checks the exit code, the output, and that it has no secret.
func appliesRepository(t *testing.T, code int, says string, args ...string) {
	t.Helper()
	got := ciao(t, append([]string{"apply"}, args...)...)
	text := strings.Join(strings.Fields(got.out+got.err), " ")
	if got.code != code || !strings.Contains(text, says) || strings.Contains(text, shopPassword) || strings.Contains(text, shopSecret) {
		t.Errorf("apply %q: %+v; want exit code %d and %q", args, got, code, says)
	}
}

func TestApplyRepositories(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	show := func() api.Repository {
		return decode[api.Repository](t, works(t, "show", "repository", "offsite", "-o", "json"))
	}
	updates := func() int { return strings.Count(works(t, "list", "events"), "RepositoryUpdated") }
	manifest := besideSecrets(t)
	appliesRepository(t, 0, "repository offsite missing", "--dry-run", manifest)
	refuses(t, 3, []string{"show", "repository", "offsite"}, "offsite")
	appliesRepository(t, 0, "repository offsite created", "--wait", manifest)
	appliesRepository(t, 0, `"result": "unchanged"`, "-o", "json", manifest)
	if r := show(); r.ReadOnly || r.Address != shopBucket || r.Schedule != "@yearly" || r.Keep != (cluster.Retention{Daily: 7}) || updates() != 0 {
		t.Errorf("after %d updates: %+v", updates(), r)
	}

	edited := besideSecrets(t, "schedule: '@yearly'", "time_zone: Europe/Rome", "daily: 7", "last: 2", "first-id", "second-id")
	appliesRepository(t, 0, "offsite outdated schedule, time_zone, keep, credentials_file", "--dry-run", edited)
	appliesRepository(t, 0, "offsite changed schedule, time_zone, keep, credentials_file", edited)
	appliesRepository(t, 0, "offsite unchanged", edited)
	if r := show(); r.Schedule != "" || r.TimeZone != "Europe/Rome" || r.Keep != (cluster.Retention{Last: 2}) || updates() != 1 {
		t.Errorf("after %d updates: %+v", updates(), r)
	}
	appliesRepository(t, 0, "offsite changed schedule, time_zone, keep", besideSecrets(t, "password_file", "#", "credentials_file", "#"))
	appliesRepository(t, 0, "has no schedule any more", edited)

	const volume = "volumes: [{name: data, size_mib: 1}]\nrepositories:"
	appliesRepository(t, 4, "its address is "+shopBucket+" and cannot change", besideSecrets(t, "/shop/", "/other", "repositories:", volume))
	appliesRepository(t, 2, "wrong", besideSecrets(t, shopPassword, "another", "repositories:", volume))
	refuses(t, 3, []string{"show", "volume", "data"}, "data")
	works(t, "apply", "--prune", file(t, "name: shop\nrepositories: []\n"))
	if show(); updates() != 3 {
		t.Errorf("%d updates, want 3", updates())
	}

	works(t, "delete", "repository", "offsite")
	for range 2 {
		appliesRepository(t, 0, "ciao update repository offsite --take-over", "--take-over", manifest)
	}
	if !show().ReadOnly {
		t.Error("apply has taken the repository over")
	}
}

func TestApplyRefusesBadRepositories(t *testing.T) {
	parallel(t)
	a := apiservertest.NewCluster(t)
	become(t, a)
	for says, edits := range map[string][]string{
		"there is no file":         {"offsite.key", "new.key"},
		"password: is missing":     {"password_file", "#"},
		"password_file":            {"password_file: offsite.key", "password: " + shopPassword},
		"on one line":              {shopPassword, shopPassword + "\nmore"},
		"AWS_ACCESS_KEY_ID":        {"first-id", ""},
		"address: is missing":      {"address", "#"},
		"contains credentials":     {"https://", "https://id:" + shopSecret + "@"},
		"line 7":                   {"@yearly", "often"},
		"keep.daily":               {"daily: 7", "daily: -1"},
		"{daily: 7, weekly: 4}":    {"{daily: 7}", "daily=7"},
		"another repository in":    {"repositories:", "repositories:\n  - {name: offsite, address: /mnt}"},
		"certificates in PEM form": {"schedule: '@yearly'", "ca_file: offsite.key"},
	} {
		appliesRepository(t, 2, says, besideSecrets(t, edits...))
	}
	refuses(t, 2, []string{"create", "workload", besideSecrets(t, "name: shop", "workloads: [{name: w, kind: container, image: busybox}]")}, "ciao apply")
	compose := file(t, "name: shop\nservices: {db: {image: busybox}}\nx-ciao:\n  repositories: [{name: offsite}]\n")
	appliesRepository(t, 2, "in a manifest", compose)
	if names := works(t, "list", "repositories", "-f", "{{.name}}"); names != "" {
		t.Errorf("repositories were created: %s", names)
	}

	guess := api.CreateRepository{Name: "offsite", Address: shopBucket, RepositorySettings: api.RepositorySettings{Password: new("guess")}}
	_, err := a.As(cluster.RoleMember, apiservertest.Blue).Plan(t.Context(), api.PlanRequest{Repositories: []api.CreateRepository{guess}})
	if !errors.Is(err, cluster.ErrPermission) {
		t.Errorf("a member compares a password: %v", err)
	}
}

func TestScheduleThatNeverFires(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	const never = "0 3 31 2 *"
	for _, args := range [][]string{
		{"apply", besideSecrets(t, "@yearly", never)},
		{"update", "repository", "offsite", "--schedule", never},
		{"apply", file(t, "workloads: [{name: w, kind: container, image: w}]\njobs: [{name: a, workload: w, schedule: '"+never+"'}]")},
		{"create", "job", "b", "--workload", "w", "--schedule", never},
		{"update", "job", "b", "--schedule", never},
	} {
		if got := ciao(t, args...); got.code != 0 || strings.Count(got.err, "never fires") != 1 {
			t.Errorf("%q: %+v", args, got)
		}
	}
	if got := ciao(t, "status"); !strings.Contains(got.out, "never fires") {
		t.Errorf("status: %+v", got)
	}
}
