package web_test

import (
	"cmp"
	"html"
	"maps"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/web"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
)

const (
	containerPath = "/t/blue/create/container"
	vmPath        = "/t/blue/create/vm"
	publicKey     = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f ann@laptop"
)

// submitCreate presses Create on a fresh form, after typing fields. The last value of a name
// counts.
func submitCreate(t *testing.T, u *webtest.User, path string, typed ...string) webtest.Page {
	t.Helper()
	buttons := u.Get(path).Expect(t, http.StatusOK).Buttons()
	button := buttons[slices.IndexFunc(buttons, func(b webtest.Button) bool { return b.Label == "Create" })]
	values := map[string]string{}
	for pair := range slices.Chunk(slices.Concat(button.Fields, typed), 2) {
		values[pair[0]] = pair[1]
	}
	var fields []string
	for name, value := range values {
		fields = append(fields, name, value)
	}
	return u.Post(button.Action, fields...)
}

// ownedThings counts what the forms can create.
func ownedThings(t *testing.T, c *client.Client) [5]int {
	ctx := t.Context()
	return [5]int{
		len(made(c.Workloads(ctx))(t)), len(made(c.Secrets(ctx))(t)), len(made(c.Services(ctx))(t)), len(made(c.Volumes(ctx))(t)), len(wantedInstances(t, c)),
	}
}

// A refusal is a mistake in one field, with the message and the open section that it must cause.
type refusal struct{ field, value, want, section string }

// expectRefusals checks that each mistake keeps what was typed, and leaves nothing behind.
func expectRefusals(t *testing.T, u *webtest.User, path string, form []string, refusals ...refusal) {
	t.Helper()
	before := ownedThings(t, u.Client)
	for _, test := range refusals {
		page := submitCreate(t, u, path, slices.Concat(form, []string{test.field, test.value})...)
		_, kept, _ := strings.Cut(page.HTML, `id="problem"`)
		if page.Status < 400 || page.Status >= 500 || !strings.Contains(page.Problem(), test.want) || !strings.Contains(kept, html.EscapeString(test.value)) {
			t.Errorf("%s=%q: status %d, %s", test.field, test.value, page.Status, page.Problem())
		}
		if test.section != "" && !strings.Contains(kept, `id="`+test.section+`" open`) {
			t.Errorf("%s=%q: %s is closed", test.field, test.value, test.section)
		}
		if strings.Contains(page.HTML, webtest.Password) {
			t.Errorf("%s=%q: the page shows the secret", test.field, test.value)
		}
		if after := ownedThings(t, u.Client); after != before {
			t.Fatalf("%s=%q: %v became %v", test.field, test.value, before, after)
		}
	}
}

func TestContainerFormRunsADatabase(t *testing.T) {
	t.Parallel()
	c := webtest.New(t)
	blue, ctx := c.Serve(c.As(cluster.RoleMember, apiservertest.Blue)), t.Context()
	made(c.Client(c.Operator()).UpdateQuota(ctx, apiservertest.Blue, api.UpdateQuota{Limits: map[string]string{"memory_mib": "2048"}}))(t)
	made(blue.Client.CreateSecret(ctx, "tls", []byte("key")))(t)
	if _, form, _ := strings.Cut(blue.Get(containerPath).HTML, `id="create"`); strings.Contains(form, " open><summary>") {
		t.Error("a section of the fresh form is open")
	}
	form := []string{
		"image", "postgres:17", "name", "db", "memory", "0.5GiB", "ports", "15432:5432", "data-path", "/var/lib/postgresql/data", "data-size", "64MiB",
		"environment", "\ufeff# the shop\r\nexport POSTGRES_DB=shop # its name\r\nA=\"a # b\"\r\nB='$PATH'\r\nC=${PATH}\r\n",
		"new-secret", "db-password", "new-secret-value", webtest.Password, "new-secret-variable", "POSTGRES_PASSWORD_FILE",
		"secret", "tls", "secret-path:tls", "/etc/tls.key", "health", "port", "health-port", "5432", "on-exit", "restart-on-failure",
	}
	expectRefusals(t, blue, containerPath, form,
		refusal{"ports", "127.0.0.1:5432:5432", "is not a port", ""},
		refusal{"ports", "70000", "65535", ""},
		refusal{"data-path", "data", "path of the volume: ", ""},
		refusal{"data-size", "10", "with its unit", ""},
		refusal{"environment", "PATH", "line 1: there is no =", ""},
		refusal{"name", "Not a Name", "name", ""},
		refusal{"name", strings.Repeat("a", 60), "name", ""}, // only a service's is too long
		refusal{"new-secret", "tls", "tick it", "secret-fields"},
		refusal{"new-secret", "", "has no name", "secret-fields"},
		refusal{"new-secret-value", "", "has no value", "secret-fields"},
		refusal{"health-port", "x", "port of the health check", "health-fields"},
		refusal{"on-exit", "stay", "cannot be Never", "health-fields"},
		refusal{"vcpus", "NaN", "vCPUs", "resource-fields"},
		refusal{"count", "5", "quota", "resource-fields"},
		refusal{"command", "a && b", "sh -c", "more"},
		refusal{"labels", "a=1\na=2", "given twice", "more"},
		refusal{"volumes", "data:/srv", "not found", "more"},
	)

	if page := submitCreate(t, blue, containerPath, form...).Expect(t, http.StatusOK, "Service db was created."); page.Path != "/t/blue/services/db" {
		t.Errorf("led to %s", page.Path)
	}
	w := made(blue.Client.Workload(ctx, "db"))(t)
	variables := map[string]string{
		"POSTGRES_DB": "shop", "A": "a # b", "B": "$PATH", "C": "${PATH}", "POSTGRES_PASSWORD_FILE": "/run/secrets/db-password",
	}
	if !maps.Equal(w.Environment, variables) || !slices.Equal(w.Secrets, []string{"tls", "db-password"}) || w.SecretTargets["/etc/tls.key"] != "tls" ||
		w.Health.Port != 5432 || w.OnExit != cluster.RestartOnFailure || w.Requirements.MemoryMiB != 512 || w.Ports[0].Published != 15432 || w.Ports[0].Port != 5432 {
		t.Errorf("%+v", w)
	}
	const data = "db-1-var-lib-postgresql-data"
	c.Until("db is ready", func() bool { return made(blue.Client.Service(ctx, "db"))(t).Ready == 1 })
	if v := made(blue.Client.Volume(ctx, data))(t); v.Target != "/var/lib/postgresql/data" || v.SizeMiB != 64 || v.Ephemeral {
		t.Errorf("%+v", v)
	}
	expectRefusals(t, blue, containerPath, form, refusal{"name", "db", "already a workload called db; enter another name, such as db-v2", ""})

	// The same form after a deletion finds the data, and says so.
	made(0, blue.Client.DeleteService(ctx, "db"))(t)
	c.Until("db is gone", func() bool {
		return len(made(blue.Client.Services(ctx))(t)) == 0 && made(blue.Client.Volume(ctx, data))(t).State == cluster.VolumeAvailable
	})
	made(0, blue.Client.DeleteWorkload(ctx, "db"))(t)
	submitCreate(t, blue, containerPath, "image", "postgres:17", "name", "db", "data-path", "/var/lib/postgresql/data").
		Expect(t, http.StatusOK, "an earlier service of that name left in "+data)
}

func TestContainerFormCreatesInstances(t *testing.T) {
	t.Parallel()
	blue := webtest.New(t).AsOwner(apiservertest.Blue)
	form := []string{
		"as", "instances", "image", "registry.example.com:5000/team/my_app:1.2", "command", `serve --name "a b" '$HOME'`, "on-exit", "stay",
		"ports", "80, 53:5353/UDP 9000-9001", "data-path", "/data", "new-secret", "token", "new-secret-value", webtest.Password,
	}
	expectRefusals(t, blue, containerPath, form, refusal{"volumes", "data:/srv", "not found", "more"}, refusal{"image", "", "enter an image", ""})
	if page := submitCreate(t, blue, containerPath, form...).Expect(t, http.StatusOK, "my-app was created."); page.Path != "/t/blue/instances/my-app" {
		t.Errorf("led to %s", page.Path)
	}
	w := made(blue.Client.Workload(t.Context(), "my-app"))(t)
	ports := []api.PortSpec{
		{Port: 80, Protocol: cluster.TCP, Address: cluster.AtCNCI},
		{Port: 5353, Published: 53, Protocol: cluster.UDP, Address: cluster.AtCNCI},
		{Port: 9000, Last: 9001, Published: 9000, Protocol: cluster.TCP, Address: cluster.AtCNCI},
	}
	if !slices.Equal(w.Command, []string{"serve", "--name", "a b", "$HOME"}) || !slices.Equal(w.Ports, ports) || w.OnExit != cluster.StayExited || w.Volumes[0].SizeMiB != 1024 {
		t.Errorf("%+v", w)
	}
	submitCreate(t, blue, containerPath, form...).Expect(t, http.StatusConflict, `href="/t/blue/workloads/my-app"`, "Enter the value of the new secret again")
	blue.Post(containerPath, "image", strings.Repeat("x", web.MaxForm)).Expect(t, http.StatusRequestEntityTooLarge, "nothing was done")
}

func TestVMForm(t *testing.T) {
	t.Parallel()
	c := webtest.New(t)
	blue, ctx := c.Serve(c.As(cluster.RoleMember, apiservertest.Blue)), t.Context()
	c.AddDisk(c.Client(c.Tenant(apiservertest.Green)), "greens")
	blue.Do(uploadOf(t, blue, fileSystem(t, 8), nil, "for", "vm", "name", "no-disk")).Expect(t, http.StatusOK, "<h1>no-disk</h1>")
	blue.Get(vmPath).Expect(t, http.StatusOK, "No disk images yet", `href="/t/blue/new/image?for=vm"`)
	blue.Get("/t/blue/new/image?for=vm").Expect(t, http.StatusOK, `name="for" value="vm"`)
	c.AddDisk(blue.Client, "alma")
	disk := slices.Repeat([]byte("disk"), 1<<18+1<<14) // just over 1 MiB
	blue.Do(uploadOf(t, blue, disk, nil, "for", "vm", "name", "debian")).Expect(t, http.StatusOK, "was uploaded", `value="debian" required checked`)
	blue.Get("/t/blue/images/debian").Expect(t, http.StatusOK, `href="`+vmPath+`?image=debian">Create VM<`)

	form := []string{"image", "debian", "name", "dev", "public-keys", "\r\n" + publicKey + "\r\n", "ports", "8080:80", "memory", "2GiB", "firmware", "uefi"}
	expectRefusals(t, blue, vmPath, form,
		refusal{"public-keys", "", "nobody could log in", ""},
		refusal{"public-keys", "ssh-ed25519 AAAA", "cut off", ""},
		refusal{"user-data", "packages: [nginx]", "#cloud-config", "more"},
		refusal{"disk", "20", "with its unit", ""},
		refusal{"memory", "128", "memory in MiB: must be at least 256", ""},
		refusal{"ssh-key", "gone", "not found", ""},
		refusal{"any-node", "yes", "this cluster has no Ceph", ""},
	)
	private := "-----BEGIN OPENSSH PRIVATE KEY-----\n" + webtest.Password + "\n-----END OPENSSH PRIVATE KEY-----"
	if page := submitCreate(t, blue, vmPath, "public-keys", private); !strings.Contains(page.Problem(), "private key") || strings.Contains(page.HTML, webtest.Password) {
		t.Errorf("a private key: %s", page.HTML)
	}
	if page := submitCreate(t, blue, vmPath, append(form, "image", "greens")...); page.Status < 400 {
		t.Error("another tenant's disk was accepted")
	}

	submitCreate(t, blue, vmPath, append(form, "user-data", "\r\n#cloud-config\r\npackages: [nginx]\r\n")...).Expect(t, http.StatusOK, "dev was created.")
	w := made(blue.Client.Workload(ctx, "dev"))(t)
	if w.Kind != cluster.KindVM || w.Image != "debian" || w.Firmware != cluster.UEFI || w.CloudInit != "#cloud-config\npackages: [nginx]\n" ||
		!slices.Equal(w.SSHKeys, []string{publicKey}) || w.Requirements.MemoryMiB != 2048 || w.Requirements.DiskMiB != 10240 || w.Ports[0].Published != 8080 {
		t.Errorf("%+v", w)
	}
	submitCreate(t, blue, vmPath, append(form, "name", "small", "ports", "", "disk", "1MiB")...).Expect(t, http.StatusOK, "small was created.")
	if size := made(blue.Client.Instance(ctx, "small"))(t).DiskMiB; size != 2 {
		t.Errorf("a disk below its image's size counts as %d MiB", size)
	}
	made(blue.Client.CreateSSHKey(ctx, api.CreateSSHKey{Name: "laptop", Key: publicKey}))(t)
	submitCreate(t, blue, vmPath, "name", "stored", "ssh-key", "laptop").Expect(t, http.StatusOK, "stored was created.")
	submitCreate(t, blue, vmPath, "name", "appliance").Expect(t, http.StatusUnprocessableEntity, `name="no-login"`)
	submitCreate(t, blue, vmPath, "name", "appliance", "no-login", "yes").Expect(t, http.StatusOK, "appliance was created.")
}

// The command below a form creates the same workload as the form, or ciao refuses it.
func TestPreviewMatchesTheForm(t *testing.T) {
	t.Parallel()
	c := webtest.New(t)
	blue := c.AsOwner(apiservertest.Blue)
	c.AddDisk(blue.Client, "debian")
	preview := func(address string) (config.Workload, error) {
		_, file, _ := strings.Cut(strings.Join(blue.Get(address).Expect(t, http.StatusOK).Commands(), ""), "<<'END' &&\n")
		file, _, _ = strings.Cut(file, "END\n")
		return config.ParseWorkload("preview", []byte(file))
	}
	for path, typed := range map[string][]string{
		containerPath: {
			"name", "app", "image", "app", "ports", "8080:80 9000-9001/udp", "data-path", "/data", "health", "http", "health-port", "80", "health-interval", "2s",
			"new-secret", "token", "new-secret-value", "x", "new-secret-variable", "TOKEN_FILE", "limit-memory", "1GiB",
		},
		vmPath: {"name", "dev", "firmware", "uefi", "public-keys", publicKey, "user-data", "#!/bin/sh\necho '<a>'\n"},
	} {
		query := url.Values{}
		for pair := range slices.Chunk(typed, 2) {
			query.Set(pair[0], pair[1])
		}
		file := made(preview(path + "?" + query.Encode()))(t)
		file.Name += "-copy"
		want := made(blue.Client.CreateWorkload(t.Context(), api.NewWorkload(file.Name, file.Visibility, file.Spec)))(t)
		submitCreate(t, blue, path, typed...).Expect(t, http.StatusOK, "was created.")
		got := made(blue.Client.Workload(t.Context(), query.Get("name")))(t)
		if got.ID, got.Name, got.Created = want.ID, want.Name, want.Created; !reflect.DeepEqual(got, want) {
			t.Errorf("the form creates\n%+v\nand the command\n%+v", got, want)
		}
	}
	for query, path := range map[string]string{
		"withheld=command": "", "withheld=environment": "", "withheld=health-command&health=command": "", "ports=a": "",
		"withheld=user-data": vmPath, "withheld=public-keys": vmPath,
	} {
		if _, err := preview(cmp.Or(path, containerPath) + "?image=debian&" + query); err == nil {
			t.Errorf("%s: ciao would accept the command", query)
		}
	}
}

func TestSecretSaysWhatUsesIt(t *testing.T) {
	t.Parallel()
	c := webtest.New(t)
	blue, green, ctx := c.AsOwner(apiservertest.Blue).Client, c.AsOwner(apiservertest.Green).Client, t.Context()
	viewer := c.Serve(c.As(cluster.RoleViewer, apiservertest.Blue))
	for _, as := range []*client.Client{blue, green} {
		made(as.CreateSecret(ctx, "token", []byte("x")))(t)
		made(as.CreateWorkload(ctx, api.CreateWorkload{Name: "app", Kind: cluster.KindContainer, Image: "app", Options: cluster.Options{Secrets: []string{"token"}}}))(t)
	}
	made(green.CreateInstances(ctx, api.CreateInstances{Workload: "app", Name: "many", Count: 101}))(t)
	viewer.Get("/t/blue/secrets/token").Expect(t, http.StatusOK, "No service, job or instance uses", ">app</a>")
	if uses := made(green.SecretUses(ctx, "token"))(t); len(uses.Items) != 100 || uses.Total != 101 {
		t.Errorf("%d of %d uses", len(uses.Items), uses.Total)
	}

	made(blue.CreateService(ctx, "shop", api.PutService{Workload: "app"}))(t)
	made(blue.PutJob(ctx, "report", api.PutJob{Workload: "app"}))(t)
	made(blue.CreateInstances(ctx, api.CreateInstances{Workload: "app", Name: "single"}))(t)
	c.Until("shop has its instance", func() bool { return slices.Contains(wantedInstances(t, blue), "shop-1") })
	want := []api.SecretUse{{Kind: "service", Name: "shop"}, {Kind: "job", Name: "report"}, {Kind: "instance", Name: "single"}}
	if uses := made(blue.SecretUses(ctx, "token"))(t); !slices.Equal(uses.Items, want) {
		t.Errorf("uses: %v", uses)
	}
	viewer.Get("/t/blue/secrets/token").Expect(t, http.StatusOK, `href="/t/blue/services/shop"`, `href="/t/blue/jobs/report"`, `href="/t/blue/instances/single"`)
}
