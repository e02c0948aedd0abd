package web_test

//test:race release
//test:tier push

import (
	"cmp"
	"errors"
	"html"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/controller/data/backup/backuptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
	"github.com/ciaocloud/ciao/internal/require"
)

// database is blue's container db, whose volume data has one file.
type database struct {
	*webtest.User
	c *webtest.Cluster
	t *testing.T
}

func newDatabase(t *testing.T) database {
	t.Helper()
	c := webtest.New(t)
	d := database{c.AsOwner(apiservertest.Blue), c, t}
	made(d.Client.CreateVolume(t.Context(), api.CreateVolume{Name: "data", SizeMiB: 64}))(t)
	runContainer(t, d.User, api.CreateWorkload{Name: "db"}, cluster.Active, api.InstanceVolume{Volume: "data", Target: "/srv"})
	d.write("monday")
	return d
}

func (d database) file(volume string) string {
	return filepath.Join(d.c.Files(made(d.Client.Volume(d.t.Context(), volume))(d.t).ID), "day")
}

func (d database) write(text string) {
	require.NoError(d.t, os.WriteFile(d.file("data"), []byte(text), 0o644))
}

// expect checks the file of a volume, once it is restored.
func (d database) expect(volume, want string) {
	d.t.Helper()
	d.c.AwaitRestores()
	if got := string(made(os.ReadFile(d.file(volume)))(d.t)); got != want {
		d.t.Fatalf("volume %s has %q, want %q", volume, got, want)
	}
}

// follow opens the first link with a text.
func (d database) follow(p webtest.Page, text string) webtest.Page {
	d.t.Helper()
	link := regexp.MustCompile(`href="([^"]*)"[^>]*>` + text + `</a>`).FindStringSubmatch(p.HTML)
	if link == nil {
		d.t.Fatalf("%s has no link %q", p.Path, text)
	}
	return d.Get(html.UnescapeString(link[1])).Expect(d.t, http.StatusOK)
}

// press submits a form as a browser does, with some fields changed.
func (d database) press(p webtest.Page, label string, changed ...string) webtest.Page {
	d.t.Helper()
	for _, b := range p.Buttons() {
		if b.Label == label {
			return d.Post(b.Action, slices.Concat(changed, b.Fields)...) // the first value counts
		}
	}
	d.t.Fatalf("%s has no button %q", p.Path, label)
	return p
}

// until returns a page once it has a fragment.
func (d database) until(path, fragment string) (p webtest.Page) {
	d.t.Helper()
	d.c.Until(path+" shows "+fragment, func() bool { p = d.Get(path); return strings.Contains(p.HTML, fragment) })
	return p
}

func (d database) snapshot(of, name string) webtest.Page {
	d.t.Helper()
	d.press(d.follow(d.Get("/t/blue/"+of), "Take a snapshot"), "Take snapshot", "name", name).Expect(d.t, 200, "is being taken")
	return d.until("/t/blue/snapshots/"+name, "Restore…")
}

func TestSnapshotAndRollback(t *testing.T) {
	t.Parallel()
	d := newDatabase(t)
	d.Post("/t/blue/volumes/data/snapshot", "name", "Not a name").Expect(t, 422, `id="problem"`, `value="Not a name"`)
	question := d.follow(d.snapshot("instances/db/data", "first"), "Restore…").
		Expect(t, 200, "Roll back instance db to", "before-rollback-TIME", "ciao rollback instance db --to snapshot/first")
	d.write("tuesday")
	restore := d.press(question, "Roll back instance").Expect(t, 200, "Restore from snapshot first", `href="/t/blue/instances/db"`)
	d.expect("data", "monday")
	d.follow(d.Get(restore.Path), "before-rollback-[-0-9]+").Expect(t, 200, "1–1 of 1")

	// The newest copy on the volume's page is the data that the rollback has replaced.
	d.press(d.follow(d.Get("/t/blue/volumes/data"), "Restore…"), "Roll back volume", "discard", "yes").Expect(t, 200)
	d.expect("data", "tuesday")
	d.Get("/t/blue/snapshots").Expect(t, 200, "1–2 of 2")

	d.press(d.press(d.Get("/t/blue/snapshots/first"), "Delete…").Expect(t, 200, "cannot be undone"), "Delete snapshot").Expect(t, 200)
	d.until("/t/blue/snapshots", "1–1 of 1")
}

func TestProgressIsShown(t *testing.T) {
	t.Parallel()
	d := newDatabase(t)
	d.snapshot("volumes/data", "first")
	require.NoError(t, d.c.Controller.Transact(t.Context(), apiservertest.Blue, func(tx store.Tx) error {
		s, err := state.Snapshots.Find(tx, apiservertest.Blue, "first")
		s.Progress = cluster.CopyProgress{Step: "copying", Done: 256, Total: 1024}
		return cmp.Or(err, state.Snapshots.Put(tx, s))
	}))
	d.Get("/t/blue/snapshots/first").Expect(t, 200, "copying, 25% of 1.0 KiB", `<progress max="1024" value="256"`)
	d.Get("/t/blue/snapshots").Expect(t, 200, "copying, 25%")
	d.Get("/t/blue/volumes/data").Expect(t, 200, "copying, 25%")
}

func TestCreateFromASnapshot(t *testing.T) {
	t.Parallel()
	d := newDatabase(t)
	question := d.follow(d.snapshot("instances/db/data", "first"), "Restore…")
	d.write("tuesday")
	form := d.follow(question, "New volume")
	d.press(form, "Create volume", "name", "data").Expect(t, 409, `id="problem"`, `value="data"`)
	d.press(form, "Create volume").Expect(t, 200, "Volume first-copy is being restored")
	d.expect("first-copy", "monday")
	d.press(d.follow(question, "New instance"), "Create instance", "name", "twin").Expect(t, 200, `href="/t/blue/instances/twin"`)
	d.expect("twin-data", "monday")

	// A confirmation that was left open does not affect a later instance of the same name.
	db := made(d.Client.DeleteInstance(t.Context(), "db"))(t)
	d.c.Until("db is gone", func() bool { return !instanceExists(t, d.Client, db.ID) })
	d.Get(question.Path).Expect(t, 200, "no longer exists")
	volumes := []api.InstanceVolume{{Volume: "data", Target: "/srv"}}
	made(d.Client.CreateInstances(t.Context(), api.CreateInstances{Workload: "db", Name: "db", Volumes: volumes}))(t)
	d.press(question, "Roll back instance").Expect(t, 404)
	d.expect("data", "tuesday")
}

func TestUndeleteAndPurge(t *testing.T) {
	t.Parallel()
	d := newDatabase(t)
	made(d.Client.CreateVolume(t.Context(), api.CreateVolume{Name: "unused", SizeMiB: 1}))(t)
	d.Post("/t/blue/volumes/unused/delete").Expect(t, 200, "cannot be undone")
	made(d.Client.DeleteInstance(t.Context(), "db"))(t)
	remove := func(name string) webtest.Page {
		t.Helper()
		question := d.press(d.until("/t/blue/volumes/"+name, ">available<"), "Delete…").Expect(t, 200, "You can undelete it from Deleted data for up to 24 h")
		d.press(question, "Delete volume").Expect(t, 200, "was deleted")
		d.until("/t/blue/volumes/"+name, "Not found")
		return d.until("/t/blue/deletions", ">"+name+"</a>")
	}
	form := d.follow(remove("data"), "Undelete…")
	d.press(form, "Undelete", "as", "unused").Expect(t, 409, `id="problem"`, `value="unused"`)
	d.press(form, "Undelete", "as", "older").Expect(t, 200, `href="/t/blue/volumes/older"`)
	d.expect("older", "monday")

	form = d.follow(remove("older"), "Undelete…")
	made(d.Client.CreateVolume(t.Context(), api.CreateVolume{Name: "older", SizeMiB: 1}))(t)
	d.press(form, "Undelete").Expect(t, 409)
	d.press(form, "Undelete", "replace", "yes").Expect(t, 200)
	d.expect("older", "monday")

	question := d.press(d.follow(remove("older"), "older").Expect(t, 200, "Deleted older"), "Purge…").Expect(t, 200, "is erased now")
	d.press(question, "Purge deletion").Expect(t, 200, "was purged", "No deleted data yet")
}

const (
	bucket    = "s3:https://s3.example.com/shop"
	accessKey = "the-secret-access-key"
)

func (d database) createRepository(fields ...string) webtest.Page {
	d.t.Helper()
	form := d.follow(d.Get("/t/blue/repositories"), "Create repository")
	fields = append(fields, "name", "offsite", "address", bucket, "access_key_id", "id", "secret_access_key", accessKey, "schedule", "")
	return d.press(form, "Create repository", fields...)
}

func TestRepositoryForms(t *testing.T) {
	t.Parallel()
	d := newDatabase(t)
	const path = "/t/blue/repositories/offsite"
	refused := d.createRepository("keep", "7", "password", "typed-password").Expect(t, 422, "daily=7", `value="`+bucket+`"`)
	created := d.createRepository("keep", "daily=7").Expect(t, 200, "shown only once")
	var password string
	d.c.Repositories.With(bucket, func(r *backuptest.Repository) { password = r.Password })
	created.Expect(t, 200, `<code id="secret">`+password+`</code>`)
	later := refused.HTML + d.follow(created, "I have stored it").HTML + d.follow(d.Get(path), "Edit").HTML
	if len(password) < 40 || strings.Contains(later, password) || strings.Contains(later, "typed-password") || strings.Contains(later+created.HTML, accessKey) {
		t.Errorf("the password %q is short, or a page repeats a secret", password)
	}

	form := d.follow(d.Get(path), "Edit")
	made(d.Client.UpdateRepository(t.Context(), "offsite", api.UpdateRepository{RepositorySettings: api.RepositorySettings{TimeZone: new("Europe/Dublin")}}))(t)
	d.press(form, "Save", "password", "another-password").Expect(t, 422, "wrong")
	d.press(form, "Save", "schedule", "0 3 29 2 *", "keep", "last=2").Expect(t, 200, "was saved", "0 3 29 2 *", "last=2", "Europe/Dublin")

	d.Get("/t/blue/volumes").Expect(t, 200, ">never<")
	d.press(d.Get(path), "Back up now").Expect(t, 200, "Run 1")
	d.until(path, ">succeeded<").Expect(t, 200, "1 of 1")
	if p := d.Get("/t/blue/volumes"); strings.Contains(p.HTML, ">never<") {
		t.Error("the volume has no age of its backup")
	}
	d.press(d.press(d.Get(path), "Delete…").Expect(t, 200, "The backups stay at "+bucket), "Delete repository").Expect(t, 200, "No repositories yet")

	d.createRepository().Expect(t, 422, "wrong")
	d.createRepository("password", password, "keep", "last=1").Expect(t, 200, "attached read-only")
	question := d.press(d.until(path, ">read-only<"), "Take over…").Expect(t, 200, "<code>last=1</code> does not keep")
	d.press(question, "Take over").Expect(t, 200, "was taken over", "Back up now")
	d.follow(d.Get(path), "Its backups").Expect(t, 200, "instance db", "Restore…")
}

func TestFailedBackupsAndRestoresAreShown(t *testing.T) {
	t.Parallel()
	d := newDatabase(t)
	const path = "/t/blue/repositories/offsite"
	d.createRepository().Expect(t, 200)
	d.press(d.Get(path), "Back up now")
	d.until(path, ">succeeded<")

	d.c.Repositories.With(bucket, func(r *backuptest.Repository) {
		r.Failure, r.Damage = errors.New("the bucket is full"), "a pack is missing"
	})
	d.press(d.Get(path), "Back up now")
	d.until(path, "missed instance db").Expect(t, 200, "the bucket is full")
	d.Get("/t/blue/").Expect(t, 200, "<b>offsite</b>", "its last run ", "back up now")
	d.press(d.Get(path), "Verify").Expect(t, 200, "is being verified")
	d.until(path, "a pack is missing").Expect(t, 200, ">damaged<")

	for _, b := range made(d.Client.Backups(t.Context()))(t) {
		require.NoError(t, d.Client.DeleteBackup(t.Context(), b.ID))
	}
	d.press(d.follow(d.Get("/t/blue/backups"), "Deleted backups"), "Undelete").Expect(t, 200, "is back")

	// The simulated node cannot read its repositories.
	d.press(d.follow(d.follow(d.Get("/t/blue/backups"), "Restore…"), "New volume"), "Create volume", "name", "trial").Expect(t, 200)
	failed := d.follow(d.until("/t/blue/volumes/trial", "Its restore has failed"), "See the restore from backup [-a-z0-9]+")
	if again := d.press(failed, "Retry").Expect(t, 200, "The restore has begun"); again.Path == failed.Path {
		t.Error("Retry has begun no new restore")
	}
	d.press(failed, "Retry").Expect(t, 409, "nothing waits")
}

func TestResizeForms(t *testing.T) {
	t.Parallel()
	d := newDatabase(t)
	form := d.follow(d.Get("/t/blue/volumes/data"), "Grow or edit")
	d.press(form, "Save").Expect(t, 200, "Nothing was changed")
	d.press(form, "Save", "size", "large").Expect(t, 422, `value="large"`)
	d.press(form, "Save", "size", "1.5GiB").Expect(t, 200, "1.5 GiB")
	d.press(form, "Save", "backup", "false").Expect(t, 200, "1.5 GiB", "No backup")

	form = d.follow(d.Get("/t/blue/instances/db"), "Resize")
	d.press(form, "Resize", "vcpus", "NaN", "memory_mib", "-1").Expect(t, 422, "vCPUs", "such as 512MiB", `value="NaN"`)
	d.press(form, "Resize", "vcpus", "0.75").Expect(t, 200, "db is being resized")
	d.c.Until("db is resized", func() bool { return made(d.Client.Instance(t.Context(), "db"))(t).Resize == nil })
	d.press(form, "Resize", "memory_mib", "0.75GiB").Expect(t, 200, "0.75&nbsp;vCPUs · 768 MiB")
}

func TestDataButtonsFollowRoles(t *testing.T) {
	t.Parallel()
	c := webtest.New(t).Fill().FillData()
	backup := made(c.Client(c.Tenant(apiservertest.Blue)).Backups(t.Context()))(t)[0].Name
	roles := []cluster.Role{cluster.RoleViewer, cluster.RoleMember, cluster.RoleOwner}
	for _, role := range roles {
		u := c.Serve(c.As(role, apiservertest.Blue))
		for _, offer := range []struct {
			path, label string
			least       cluster.Role
		}{
			{"instances/db", "Resize", cluster.RoleMember},
			{"instances/db/data", "Take a snapshot", cluster.RoleMember},
			{"volumes/data", "Restore…", cluster.RoleMember},
			{"volumes/data", "Grow or edit", cluster.RoleMember},
			{"snapshots/before-upgrade", "Delete…", cluster.RoleMember},
			{"deletions", "Undelete…", cluster.RoleMember},
			{"deletions", "Purge…", cluster.RoleMember},
			{"backups/" + backup, "Restore…", cluster.RoleMember},
			{"backups/" + backup, "Delete…", cluster.RoleOwner},
			{"deleted-backups", "Undelete", cluster.RoleOwner},
			{"repositories", "Create repository", cluster.RoleOwner},
			{"repositories/offsite", "Back up now", cluster.RoleMember},
			{"repositories/offsite", "Verify", cluster.RoleMember},
			{"repositories/offsite", "Edit", cluster.RoleOwner},
			{"repositories/offsite", "Delete…", cluster.RoleOwner},
		} {
			p := u.Get("/t/blue/"+offer.path).Expect(t, 200)
			if shown := strings.Contains(p.HTML, ">"+offer.label+"<"); shown != role.Includes(offer.least) {
				t.Errorf("%s offers %s to a %s: %t", offer.path, offer.label, role, shown)
			}
		}
	}
}
