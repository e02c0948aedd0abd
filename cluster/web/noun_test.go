package web_test

import (
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
)

// made returns a function that fails the test for an error, and else returns the result.
func made[T any](result T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return result
	}
}

func TestNounList(t *testing.T) {
	u := webtest.New(t).AsOwner(apiservertest.Blue)
	u.Get("/t/blue/volumes").Expect(t, 200, "No volumes yet", "ciao create volume data --size 10GiB")
	for i := range 103 {
		made(u.Client.CreateVolume(t.Context(), api.CreateVolume{Name: "v-" + strconv.Itoa(i), SizeMiB: int64(1100 - i)}))(t)
	}
	names := func(p webtest.Page) (found string) {
		for _, match := range regexp.MustCompile(`href="/t/blue/volumes/([^"/]+)"`).FindAllStringSubmatch(p.HTML, -1) {
			found += match[1] + " "
		}
		return found
	}
	for query, want := range map[string]string{
		"offset=100":            "v-100 v-101 v-102 ",
		"offset=100&sort=size":  "v-2 v-1 v-0 ",
		"search=V-10&sort=-age": "v-10 v-100 v-101 v-102 ",
		"offset=9999":           "",
	} {
		if got := names(u.Get("/t/blue/volumes?"+query).Expect(t, 200)); got != want {
			t.Errorf("%s lists %s, want %s", query, got, want)
		}
	}
	u.Get("/t/blue/volumes").Expect(t, 200, "1–100 of 103", "ciao list volumes --limit 100")
	u.Get("/t/blue/volumes?search=%3Cb%3E+x").Expect(t, 200, "No volumes match", "--search &#39;&lt;b&gt; x&#39;")
	u.Get("/t/blue/volumes?sort=colour").Expect(t, 422, "cannot be sorted by")
}

func TestPublicAndPrivateOfOneName(t *testing.T) {
	c := webtest.New(t)
	blue, operator := c.AsOwner(apiservertest.Blue), c.AsOperator()
	const text = "name: new\nkind: container\nimage: busybox\n"
	if p := blue.Post("/t/blue/new/workload", "yaml", text).Expect(t, 200, "was created"); p.Path != "/t/blue/create?workload=new" {
		t.Errorf("a new workload leads to %s", p.Path)
	}
	blue.Post("/t/blue/new/workload", "yaml", text+"visibility: public").Expect(t, 403, "visibility: public")
	operator.Post("/t/blue/new/workload", "yaml", text+"visibility: public").Expect(t, 200)
	public := made(operator.Client.Workload(t.Context(), "new"))(t)
	private := made(blue.Client.Workload(t.Context(), "new"))(t)

	blue.Get("/t/blue/workloads").Expect(t, 200, `href="/t/blue/workloads/new"`, `href="/t/blue/workloads/`+public.ID+`"`)
	blue.Get("/t/blue/workloads/new").Expect(t, 200, private.ID+"/delete")
	if p := blue.Get("/t/blue/workloads/"+public.ID).Expect(t, 200, "?workload="+public.ID); strings.Contains(p.HTML, "/delete") {
		t.Error("a tenant is offered to delete a public workload")
	}
	operator.Get("/workloads").Expect(t, 200, `href="/t/blue/workloads/new"`, `href="/workloads/`+public.ID+`"`)
	if p := operator.Get("/workloads/" + private.ID); p.Path != "/t/blue/workloads/new" {
		t.Errorf("an operator sees a tenant's workload at %s", p.Path)
	}
	c.AsOwner(apiservertest.Green).Post("/t/green/workloads/"+private.ID+"/delete", "confirmed", "yes").Expect(t, 404)
	operator.Post("/t/blue/workloads/"+public.ID+"/delete", "confirmed", "yes").Expect(t, 200, "was deleted")
	blue.Get("/t/blue/workloads/new").Expect(t, 200, private.ID)
}

func TestWorkloadMistakes(t *testing.T) {
	u := webtest.New(t).AsOwner(apiservertest.Blue)
	const good = "name: web\nkind: container\nimage: busybox\n"
	u.Post("/t/blue/new/workload", "yaml", good).Expect(t, 200)
	for text, want := range map[string][]string{
		good + "colour: <red>\r\nports: 80":                    {"<b>line 4</b>  colour: &lt;red&gt;", "<b>line 5</b>  ports: 80", "colour: &lt;red&gt;\nports: 80</textarea>"},
		good + "requirements:\n  memory_mib: 1":                {"<b>line 5</b>"},
		"name: a\n kind: b":                                    {"<b>line 2</b>"},
		"kind: container\nimage: busybox\nname: web":           {"<b>line 3</b>", "already exists"},
		good + "---\n" + strings.Replace(good, "web", "db", 1): {"creates one workload"},
		"": {"empty"},
	} {
		p := u.Post("/t/blue/new/workload", "yaml", text)
		p.Expect(t, max(p.Status, 400), want...)
	}
}

func TestWorkloadTextReadsNothingOfTheServer(t *testing.T) {
	u := webtest.New(t).AsOwner(apiservertest.Blue)
	file := t.TempDir() + "/user-data"
	made(0, os.WriteFile(file, []byte("#cloud-config\nhostname: from-the-server\n"), 0o600))(t)
	t.Setenv("OF_THE_SERVER", "from-the-server")
	for i, line := range []string{"cloud_init: " + file, "cloud_init: !include " + file, `cloud_init: "#include\nfile://` + file + `"`, "ssh_keys: [" + file + "]", "description: ${OF_THE_SERVER}"} {
		name := "w" + strconv.Itoa(i)
		shown := u.Post("/t/blue/new/workload", "yaml", "name: "+name+"\nkind: vm\nimage: tiny\n"+line).HTML + u.Get("/t/blue/workloads/"+name).HTML
		if strings.Contains(shown, "from-the-server") {
			t.Errorf("%s read from the server", line)
		}
	}
}

func TestNounsForViewers(t *testing.T) {
	c := webtest.New(t)
	c.AsOwner(apiservertest.Blue).Post("/t/blue/new/workload", "yaml", "name: db\nkind: container\nimage: x\nenvironment: {A: hunter2}").Expect(t, 200)
	viewer := c.Serve(c.As(cluster.RoleViewer, apiservertest.Blue))
	shown := viewer.Get("/t/blue/workloads/db").Expect(t, 200, "are hidden").HTML + viewer.Get("/t/blue/workloads").HTML +
		viewer.Get("/t/blue/volumes").Expect(t, 200, "cannot create").HTML
	for _, text := range []string{"hunter2", "/delete", "/create", "/new/"} {
		if strings.Contains(shown, text) {
			t.Errorf("a viewer sees %s", text)
		}
	}
	viewer.Get("/t/blue/new/volume").Expect(t, 403)
	viewer.Post("/t/blue/workloads/db/delete").Expect(t, 403)
}

func TestVolumeAndExternalIPForms(t *testing.T) {
	u := webtest.New(t).Fill().AsOwner(apiservertest.Blue)
	u.Post("/t/blue/new/volume", "name", "new", "size", "10").Expect(t, 422, `value="new"`, `value="10"`, "with its unit")
	u.Post("/t/blue/new/volume", "name", "new", "size", "1.5GiB").Expect(t, 200, "Volume new was created", "1.5 GiB")
	u.Post("/t/blue/volumes/new/attach", "instance", "nobody", "target", "/srv").Expect(t, 404, `value="nobody"`, `value="/srv"`)
	u.Post("/t/blue/volumes/new/attach", "instance", "cache", "target", "/srv").Expect(t, 200, `<a href="/t/blue/instances/cache">cache</a>`)
	u.Post("/t/blue/volumes/new/delete", "confirmed", "yes").Expect(t, 409, `id="problem"`, "Detach")
	u.Post("/t/blue/volumes/new/detach").Expect(t, 200, "was detached")
	u.Post("/t/blue/volumes/new/delete").Expect(t, 200, "Delete volume new?")
	made(u.Client.Volume(t.Context(), "new"))(t)
	u.Post("/t/blue/volumes/new/delete", "confirmed", "yes").Expect(t, 200, "was deleted")

	address := strings.TrimPrefix(u.Post("/t/blue/new/external-ip", "source", "lab").Expect(t, 200, "is reserved").Path, "/t/blue/external-ips/")
	u.Get("/t/blue/new/external-ip?instance=web-2").Expect(t, 200, "ciao attach external-ip "+address+" web-2")
	u.Post("/t/blue/external-ips/"+address+"/attach", "instance", "nobody").Expect(t, 404, `value="nobody"`)
	u.Post("/t/blue/new/external-ip", "source", address, "instance", "web-2").Expect(t, 200, `href="/t/blue/instances/web-2"`)
	u.Post("/t/blue/external-ips/"+address+"/detach").Expect(t, 200)
	made(u.Client.AwaitExternalIP(t.Context(), address, cluster.ExternalReserved))(t)
	u.Post("/t/blue/external-ips/"+address+"/delete", "confirmed", "yes").Expect(t, 200, "was released")
}

func TestSSHKeyForm(t *testing.T) {
	u := webtest.New(t).AsOwner(apiservertest.Blue)
	const key = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl"
	u.Post("/t/blue/new/ssh-key", "name", "My Key", "key", key).Expect(t, 422, key, `value="My Key"`)
	u.Post("/t/blue/new/ssh-key", "name", "laptop", "key", key+" <ann>\r\n").Expect(t, 200, "SHA256:", "was added")
	p := u.Post("/t/blue/new/ssh-key", "name", "oops", "key", "-----BEGIN OPENSSH PRIVATE KEY-----\nc2VjcmV0").Expect(t, 422, `value="oops"`)
	if strings.Contains(p.HTML, "c2VjcmV0") {
		t.Error("a private key is shown again")
	}
}
