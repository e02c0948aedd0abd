package web_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
)

func TestTenantPages(t *testing.T) {
	c := webtest.New(t)
	operator, owner := c.AsOperator(), c.Serve(c.As(cluster.RoleOwner, apiservertest.Blue))
	for _, path := range []string{"/tenants", "/new/tenant", "/t/blue/settings", "/pools", "/new/pool"} {
		owner.Get(path).Expect(t, http.StatusForbidden, "needs the role operator")
	}
	operator.Get("/tenants?search=blu").Expect(t, http.StatusOK, "1 user", "1–1 of 1")

	operator.Post("/new/tenant", "name", "<Acme>", "privileged", "yes").Expect(t, http.StatusUnprocessableEntity, `value="&lt;Acme&gt;"`, " checked")
	operator.Post("/new/tenant", "name", "acme", "bits", "26", "privileged", "yes").Expect(t, http.StatusOK, "acme was created")
	// a form that was opened before the tenant became privileged
	operator.Post("/t/acme/settings", "was.name", "acme", "name", "labs", "was.bits", "24", "bits", "24").Expect(t, http.StatusOK, "labs was saved")
	if tenant, err := operator.Client.Tenant(t.Context(), "labs"); err != nil || tenant.SubnetBits != 26 || !tenant.PrivilegedContainers {
		t.Errorf("after renaming: %+v, %v", tenant, err)
	}
	operator.Post("/t/labs/settings", "was.name", "labs", "name", "blue").Expect(t, http.StatusConflict, `name="name" value="blue"`)

	operator.Post("/t/labs/settings/delete").Expect(t, http.StatusOK, "Delete tenant labs?")
	operator.Post("/t/labs/settings/delete", "confirmed", "yes").Expect(t, http.StatusOK, "labs was deleted", "1–2 of 2")
}

func TestQuotaPage(t *testing.T) {
	c := webtest.New(t)
	operator, viewer := c.AsOperator(), c.Serve(c.As(cluster.RoleViewer, apiservertest.Blue))
	const path = "/t/blue/quotas"
	operator.Post(path, "limit.vcpus", "8", "limit.volumes", "0", "limit.images", "5").Expect(t, http.StatusOK, "3 limits were saved")
	operator.Post(path, "limit.vcpus", "many", "limit.volumes", "1").Expect(t, http.StatusUnprocessableEntity, `name="limit.vcpus" value="many"`, "vCPUs: a quota is")
	// The untouched field of an older form does not undo the limit on vCPUs.
	operator.Post(path, "limit.vcpus", "", "was.limit.vcpus", "", "limit.images", "", "was.limit.images", "5").Expect(t, http.StatusOK, "1 limit were saved")
	operator.Post(path, "limit.memory_mib", "4GiB", "limit.disk_mib", "1500", "limit.instance_disk_mib", "0").
		Expect(t, http.StatusOK, "0 MiB of 4 GiB", `name="limit.memory_mib" value="4GiB"`, `value="1500MiB"`, `name="limit.instance_disk_mib" value="0"`)
	operator.Post(path, "limit.memory_mib", "1,5GiB").Expect(t, http.StatusUnprocessableEntity, `value="1,5GiB"`, "Memory: ", "has a comma")
	operator.Post(path, "limit.instances", "4GiB").Expect(t, http.StatusUnprocessableEntity, "Instances: a quota is")
	page := viewer.Get(path).Expect(t, http.StatusOK, "vCPUs: 0 of 8", "0 of 0", ">full<", "Ask an operator")
	if strings.Contains(page.HTML, "0 of 5<") || strings.Contains(page.HTML, `name="limit.`) || strings.Contains(page.HTML, `id="stored" open`) {
		t.Errorf("a viewer sees a lifted limit, fields, or a full bound on stored records:\n%s", page.HTML)
	}
	viewer.Post(path, "limit.vcpus", "99").Expect(t, http.StatusForbidden, "needs the role operator")
}

func TestPoolPages(t *testing.T) {
	c := webtest.New(t)
	operator := c.AsOperator()
	operator.Get("/pools").Expect(t, http.StatusOK, "No pools yet")
	operator.Post("/new/pool", "name", "lab", "addresses", "198.51.100.16/28,\n198.51.100.40").Expect(t, http.StatusOK, "0 of 15")
	pool, err := operator.Client.Pool(t.Context(), "lab")
	if err != nil {
		t.Fatal(err)
	}
	path := "/pools/" + pool.ID
	operator.Post(path+"/add", "addresses", "<none>").Expect(t, http.StatusUnprocessableEntity, `value="&lt;none&gt;"`, "Addresses: &#34;&lt;none&gt;&#34; is neither")
	operator.Post(path+"/add", "addresses", "198.51.100.41").Expect(t, http.StatusOK, "0 of 16")
	operator.Post(path+"/remove", "range", "198.51.100.41").Expect(t, http.StatusOK, "0 of 15")
	operator.Post(path+"/remove", "range", "198.51.100.40").Expect(t, http.StatusOK, "0 of 14")
	blue := operator.Client.ForTenant("blue")
	taken, err := blue.CreateExternalIP(t.Context(), api.CreateExternalIP{})
	if err != nil {
		t.Fatal(err)
	}
	operator.Post(path+"/remove", "range", "198.51.100.16/28").Expect(t, http.StatusConflict, "blue · not attached")
	if err := blue.DeleteExternalIP(t.Context(), taken.Address.String()); err != nil {
		t.Fatal(err)
	}
	operator.Post(path+"/delete").Expect(t, http.StatusOK, "Delete pool lab?")
	operator.Post(path+"/delete", "confirmed", "yes").Expect(t, http.StatusOK, "lab was deleted", "No pools yet")
}

func TestMenuMentionsWithheldTenants(t *testing.T) {
	t.Parallel()
	const hint = `id="withheld"`
	c := webtest.New(t)
	member, operator := c.Serve(c.Anonymous().WithToken(c.Session("bob", "", ""))), c.Client(c.Operator())
	for _, tenant := range []string{apiservertest.Blue, apiservertest.Green} {
		made(operator.ForTenant(tenant).UpdateUser(t.Context(), "bob", api.UpdateUser{Role: cluster.RoleMember}))(t)
	}
	if strings.Contains(member.Get("/t/blue/").Expect(t, http.StatusOK, `href="/t/green/"`).HTML, hint) {
		t.Error("the menu asks for a second factor that nobody requires")
	}
	made(operator.UpdateTenant(t.Context(), "green", api.UpdateTenant{RequireSecondFactor: new(true)}))(t)
	member.Get("/t/blue/").Expect(t, http.StatusOK, hint)
	member.Get("/t/blue/search?search=second+factor").Expect(t, http.StatusOK, `href="/account#second-factor"`)
}
