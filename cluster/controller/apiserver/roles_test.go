package apiserver_test

import (
	"cmp"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net/http"
	"path"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/access"
	"github.com/ciaocloud/ciao/cluster/stream"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// expected lists the routes below /v1 by the least that their caller needs. It is written from
// docs/use/roles.md, and by route, so that it does not repeat a mistake in package access.
var expected = map[string]string{
	"anonymous": `POST /join, POST /sessions, POST /invitations/check`,
	"authenticated": `GET /caller, POST /caller/renew, DELETE /caller/session, PUT /caller/password, GET /tenants, POST /names,
		POST /caller/second-factor, POST /caller/second-factor/enrolments, POST /caller/second-factor/recovery-codes, POST /caller/second-factor/disable`,
	"viewer": `GET /instances, GET /instances/{}, GET /instances/{}/traces, GET /instances/{}/history,
		GET /instances/{}/explanation, GET /volume-defaults, GET /survival, GET /logs, GET /logs/{},
		GET /snapshots, GET /snapshots/{}, GET /restores, GET /restores/{}, GET /moves, GET /moves/{},
		GET /usage, GET /summary, GET /status, GET /history, GET /events, GET /watch, GET /workloads, GET /workloads/{},
		GET /repositories, GET /repositories/{}, GET /backups, GET /backups/{},
		GET /images, GET /images/{}, GET /volumes, GET /volumes/{}, GET /ssh-keys, GET /ssh-keys/{},
		GET /services, GET /services/{}, GET /jobs, GET /jobs/{}, GET /secrets, GET /secrets/{}, GET /secrets/{}/uses,
		GET /deleted-backups, GET /deleted-backups/{}, GET /grants, GET /grants/{},
		GET /deletions, GET /deletions/{}, GET /sources, GET /sources/{}, GET /sources/{}/drift, GET /sources/{}/versions,
		GET /services/{}/revisions, GET /services/{}/history, GET /logins, GET /logins/{}, GET /channels, GET /channels/{},
		GET /external-ips, GET /external-ips/{}, GET /pools, GET /pools/{}, GET /cncis, GET /cncis/{},
		GET /ingress, GET /domains, GET /domains/{}, GET /routes, GET /routes/{}, GET /route-explanation,
		GET /security-groups, GET /security-groups/{}, GET /connection-explanation,
		GET /tenants/{}, GET /tenants/{}/quota`,
	"member": `POST /instances, DELETE /instances, DELETE /instances/{}, POST /instances/{}/start,
		POST /instances/{}/stop, GET /instances/{}/logs, GET /instances/{}/exec, GET /instances/{}/console,
		GET /instances/{}/attach, GET /instances/{}/image, GET /instances/{}/tag, GET /logs/{}/text,
		POST /snapshots, DELETE /snapshots/{}, POST /instances/{}/rollback, POST /volumes/{}/rollback,
		GET /snapshots/{}/files, GET /snapshots/{}/copy-out, GET /backups/{}/files, GET /backups/{}/copy-out,
		GET /volumes/{}/sync, GET /grants/{}/fingerprints,
		GET /instances/{}/copy-in, GET /instances/{}/copy-out, GET /instances/{}/forward, GET /services/{}/forward,
		PUT /jobs/{}, DELETE /jobs/{}, POST /jobs/{}/start, POST /jobs/{}/stop, POST /jobs/{}/renew, POST /runs,
		POST /instances/{}/signal, POST /instances/{}/commands,
		POST /repositories/{}/backup, POST /repositories/{}/verify,
		GET /sources/{}/files, GET /sources/{}/versions/{}/files, POST /sources/{}/versions, POST /sources/{}/report, DELETE /sources/{},
		POST /dry-runs, POST /plans, POST /explanations,
		POST /workloads, DELETE /workloads/{}, POST /images, PATCH /images/{},
		DELETE /images/{}, GET /images/{}/content, PUT /images/{}/content, POST /volumes, DELETE /volumes/{},
		PUT /services/{}, DELETE /services/{}, POST /services/{}/scale, POST /services/{}/restart,
		POST /services/{}/rollback, POST /services/{}/pause, POST /services/{}/resume,
		POST /services/{}/revisions/{}/rollback, PUT /services/{}/routes, GET /services/{}/requests,
		PATCH /volumes/{}, PATCH /volumes/{}/settings, POST /instances/{}/resize, POST /instances/{}/label,
		DELETE /deletions/{}, POST /volumes/{}/undelete, POST /instances/{}/undelete,
		POST /volumes/{}/attach, POST /volumes/{}/detach, POST /ssh-keys, DELETE /ssh-keys/{},
		POST /volumes/{}/convert, POST /volumes/{}/cancel-conversion,
		PUT /security-groups/{}, DELETE /security-groups/{}, PUT /security-groups/{}/members/{}, DELETE /security-groups/{}/members/{},
		POST /secrets, PATCH /secrets/{}, DELETE /secrets/{}, PUT /logins/{}, DELETE /logins/{},
		POST /external-ips, DELETE /external-ips/{}, POST /external-ips/{}/attach, POST /external-ips/{}/detach`,
	"owner": `GET /users, POST /users, GET /users/{}, PATCH /users/{}, DELETE /users/{},
		POST /users/{}/invitation, GET /api-keys, POST /api-keys, GET /api-keys/{}, DELETE /api-keys/{},
		POST /repositories, PATCH /repositories/{}, DELETE /repositories/{}, DELETE /backups/{},
		POST /channels, PATCH /channels/{}, POST /channels/{}/test, DELETE /channels/{},
		POST /deleted-backups/{}/undelete, DELETE /deleted-backups/{},
		POST /users/{}/second-factor/reset, GET /audit, POST /domains, DELETE /domains/{}`,
	"operator": `GET /nodes, GET /nodes/{}, DELETE /nodes/{}, POST /nodes/{}/evacuate, POST /nodes/{}/restore,
		GET /nodes/{}/history, POST /tenants, PATCH /tenants/{}, DELETE /tenants/{}, PUT /tenants/{}/quota,
		POST /pools, PATCH /pools/{}, DELETE /pools/{}, DELETE /events, GET /certificates, POST /certificates,
		GET /certificates/{}, POST /certificates/revoke, GET /tokens, POST /tokens, GET /tokens/{},
		POST /moves, POST /moves/{}/cancel, POST /grants, PATCH /grants/{}, DELETE /grants/{},
		POST /nodes/{}/revoke, GET /encryption, PATCH /encryption, PATCH /ingress, GET /controllers, POST /controllers, GET /controllers/{}, DELETE /controllers/{},
		DELETE /tokens/{}, GET /store/snapshot, POST /store/settle, GET /store/settlement, DELETE /tenants/{}/events`,
}

// levels are the keys of expected in ascending order.
var levels = []string{"anonymous", "authenticated", "viewer", "member", "owner", "operator"}

// bodies are those that a route needs to get past validation to a check of its own. Others get {}.
var bodies = map[string]string{
	"POST /workloads":              `{"name": "-", "kind": "container"}`,
	"POST /images":                 `{"name": "-", "bytes": 1}`,
	"POST /sources/{}/versions":    `{"format": "compose"}`,
	"POST /sources/{}/report":      `{"version": 1, "state": "failed"}`,
	"PUT /jobs/{}":                 `{"workload": "web"}`,
	"PATCH /images/{}":             `{"name": "renamed"}`,
	"PATCH /secrets/{}":            `{"value": "new"}`,
	"PUT /services/{}":             `{"workload": "web"}`,
	"PUT /services/{}/routes":      `{"routes": []}`,
	"POST /services/{}/scale":      `{"count": 0}`,
	"POST /instances/{}/signal":    `{"signal": "HUP"}`,
	"POST /instances/{}/commands":  `{"command": ["true"]}`,
	"PATCH /users/{}":              `{"role": "viewer"}`,
	"PATCH /volumes/{}/settings":   `{"size_mib": 2}`,
	"POST /instances/{}/resize":    `{"vcpus": 1}`,
	"POST /instances/{}/label":     `{"remove": ["a"]}`,
	"PATCH /volumes/{}":            `{"project": "shop"}`,
	"POST /volumes/{}/attach":      `{"instance": "web"}`,
	"POST /volumes/{}/convert":     `{"storage": "local"}`,
	"POST /external-ips/{}/attach": `{"instance": "web"}`,
}

// queries are the required parameters of routes, by the last element of their paths.
var queries = map[string]string{
	"copy-in": "&path=/a", "copy-out": "&path=/a", "forward": "&port=80", "route-explanation": "&url=web.example.org",
	"connection-explanation": "&from=web&to=192.0.2.1&port=80",
}

type route struct {
	method, path string // {} stands for the path's parameter
	level        string // in expected
	forTenant    bool   // it has the query parameter tenant
}

func (r route) String() string { return r.method + " " + r.path }

// noun is the first segment of the path.
func (r route) noun() string { return strings.Split(r.path, "/")[1] }

// prober sends raw requests with a credential.
type prober struct {
	t         *testing.T
	address   string
	transport *http.Transport
	token     string
}

func newProber(t *testing.T, a *apiservertest.API, certificate, token string) prober {
	config := &tls.Config{RootCAs: a.Authority.Pool(), MinVersion: tls.VersionTLS13}
	if certificate != "" {
		config.Certificates = []tls.Certificate{sure(tls.LoadX509KeyPair(certificate, certificate))(t)}
	}
	transport := &http.Transport{TLSClientConfig: config, ForceAttemptHTTP2: true}
	t.Cleanup(transport.CloseIdleConnections)
	return prober{t, a.Address, transport, token}
}

// sure returns a function that fails a test if there was an error, and otherwise returns the value.
func sure[T any](value T, err error) func(testing.TB) T {
	return func(t testing.TB) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return value
	}
}

// send returns a response with its body, which is empty for a watch.
func (p prober) send(method, path, body string) (*http.Response, string) {
	p.t.Helper()
	request := sure(http.NewRequestWithContext(p.t.Context(), method, "https://"+p.address+path, strings.NewReader(body)))(p.t)
	request.Header.Set("Content-Type", "application/json")
	if p.token != "" {
		request.Header.Set("Authorization", "Bearer "+p.token)
	}
	response := sure(p.transport.RoundTrip(request))(p.t)
	defer response.Body.Close()
	if strings.HasPrefix(response.Header.Get("Content-Type"), "text/event-stream") {
		return response, ""
	}
	return response, string(sure(io.ReadAll(response.Body))(p.t))
}

func (p prober) call(r route, ref, tenant string) (*http.Response, string) {
	p.t.Helper()
	body := bodies[r.String()]
	if body == "" && r.method != http.MethodGet && r.method != http.MethodDelete {
		body = "{}"
	}
	query := "?" + queries[path.Base(r.path)]
	if tenant != "" {
		query += "&tenant=" + tenant
	}
	target := strings.Replace(strings.Replace(r.path, "{}", ref, 1), "{}", "1", 1) // a second parameter is a number
	return p.send(r.method, api.Version+target+query, body)
}

// routesOf returns the operations of the OpenAPI document, and checks the roles that it states.
func routesOf(t *testing.T, a *apiservertest.API) (routes []route) {
	levelOf := map[string]string{}
	for level, text := range expected {
		for name := range strings.SplitSeq(text, ",") {
			levelOf[strings.TrimSpace(name)] = level
		}
	}
	type parameter struct{ Name string }
	var document struct {
		Paths map[string]map[string]struct {
			ID         string `json:"operationId"`
			Least      string `json:"x-least-role"`
			Parameters []parameter
		}
	}
	sure(0, json.NewDecoder(a.Get(a.Operator(), "/openapi.json").Body).Decode(&document))(t)
	ids := []string{
		"get-openapi", "get-metrics", "join-stream", "read-blob", "read-node-secrets", "read-node-login",
		"get-self", "delete-self", "get-witness", "run-task", "follow-rotation",
		"rotate-ca", "get-report", "read-peer-blob",
	}
	for _, path := range slices.Sorted(maps.Keys(document.Paths)) {
		for method, op := range document.Paths[path] {
			r := route{
				method:    strings.ToUpper(method),
				path:      regexp.MustCompile(`\{\w+\}`).ReplaceAllString(strings.TrimPrefix(path, api.Version), "{}"),
				forTenant: slices.Contains(op.Parameters, parameter{"tenant"}),
			}
			if r.level = levelOf[r.String()]; r.level == "" || r.level != op.Least {
				t.Errorf("%s has the least role %q, and %q is expected", r, op.Least, r.level)
			}
			routes, ids = append(routes, r), append(ids, op.ID)
		}
	}
	for _, id := range access.Operations() {
		if !slices.Contains(ids, id) {
			t.Errorf("package access has a row for %s, which is no operation", id)
		}
	}
	return routes
}

func TestEveryOperationAsEveryRole(t *testing.T) {
	a := apiservertest.New(t)
	const blue, green = apiservertest.Blue, apiservertest.Green
	routes := routesOf(t, a)
	operator := a.Client(a.Operator())
	session := func(role cluster.Role, tenant string) prober {
		return newProber(t, a, "", a.Session(string(role), role, tenant))
	}
	key := func(role cluster.Role) prober {
		created := sure(operator.ForTenant(blue).CreateAPIKey(t.Context(), api.CreateAPIKey{Name: string(role), Role: role}))(t)
		return newProber(t, a, "", created.Key)
	}
	mixed := a.Session("mixed", "", "")
	sure(operator.ForTenant(blue).UpdateUser(t.Context(), "mixed", api.UpdateUser{Role: cluster.RoleViewer}))(t)
	user := sure(operator.ForTenant(green).UpdateUser(t.Context(), "mixed", api.UpdateUser{Role: cluster.RoleOwner}))(t)
	for _, caller := range []struct {
		name, level string
		prober
	}{
		{"nobody", "anonymous", newProber(t, a, "", "")},
		{"a wrong token", "anonymous", newProber(t, a, "", "wrong")},
		{"a node", "anonymous", newProber(t, a, a.Node(), "")},
		{"a controller", "anonymous", newProber(t, a, a.Daemon(), "")},
		{"a user's certificate that also names blue", "anonymous", newProber(t, a, a.Tenant("user:"+user.ID, blue), "")},
		{"a user without a role", "authenticated", newProber(t, a, "", a.Session("new", "", ""))},
		{"a viewer", "viewer", session(cluster.RoleViewer, blue)},
		{"a viewer's key", "viewer", key(cluster.RoleViewer)},
		{"a viewer who owns green", "viewer", newProber(t, a, "", mixed)},
		{"that viewer's certificate", "viewer", newProber(t, a, a.User(certs.User("mixed", "user:"+user.ID)), "")},
		{"a member", "member", session(cluster.RoleMember, blue)},
		{"a member's key", "member", key(cluster.RoleMember)},
		{"an owner", "owner", session(cluster.RoleOwner, blue)},
		{"a tenant's certificate", "owner", newProber(t, a, a.Tenant(blue), "")},
		{"a certificate for two tenants", "owner", newProber(t, a, a.Tenant(blue, green), "")},
		{"a certificate for blue and admin", "owner", newProber(t, a, a.Tenant(blue, api.Admin), "")},
		{"an operator", "operator", session(cluster.RoleOperator, "")},
		{"an operator's certificate", "operator", newProber(t, a, a.Operator(), "")},
	} {
		check := func(what, level string, response *http.Response, text string) {
			t.Helper()
			var problem api.Problem
			_ = json.Unmarshal([]byte(text), &problem) // other bodies have no code
			status := response.StatusCode
			switch {
			case slices.Index(levels, caller.level) >= slices.Index(levels, level):
				// Operations on one's own credential, or with one in the body, may refuse it.
				own := level == "anonymous" || strings.Contains(what, "/caller/")
				if problem.Code == "not-permitted" && (!own || strings.Contains(text, "needs the role")) || status >= 500 {
					t.Errorf("%s as %s: %d %s", what, caller.name, status, text)
				}
			case caller.level == "anonymous":
				if status != http.StatusUnauthorized {
					t.Errorf("%s as %s: %d %.200s, want 401", what, caller.name, status, text)
				}
			case status != http.StatusForbidden || !strings.Contains(problem.Detail, "needs the role "+level):
				t.Errorf("%s as %s: %d %.200s, want 403 for the role %s", what, caller.name, status, text, level)
			}
		}
		for path, level := range map[string]string{"/metrics": "operator", "/openapi.yaml": "authenticated", "/v1/unknown": "authenticated"} {
			response, text := caller.send("GET", path, "")
			check(path, level, response, text)
		}
		for _, path := range []string{api.SelfPath, api.WitnessPath, api.BlobPath + "x", api.NodeLoginsPath + "x/y", stream.Path + "x"} {
			if response, text := caller.send("GET", path, ""); (response.StatusCode == http.StatusUnauthorized) == (caller.name == "a node") {
				t.Errorf("%s as %s: %s %s", path, caller.name, response.Status, text)
			}
		}
		if response, text := caller.send("POST", api.TaskPath, "{}"); (response.StatusCode == http.StatusUnauthorized) == (caller.name == "a node") {
			t.Errorf("a task as %s: %s %s", caller.name, response.Status, text)
		}
		if response, text := caller.send("GET", api.ReportPath, ""); (response.StatusCode == http.StatusOK) != (caller.name == "a controller") {
			t.Errorf("the report as %s: %s %s", caller.name, response.Status, text)
		}
		logOut := route{method: "DELETE", path: "/caller/session", level: "authenticated"}
		for _, r := range append(slices.DeleteFunc(slices.Clone(routes), func(r route) bool { return r == logOut }), logOut) {
			ref := "absent"
			if r.noun() == "tenants" && r.method == http.MethodGet {
				ref = "blue"
			}
			response, text := caller.call(r, ref, "blue")
			check(r.String(), r.level, response, text)
		}
	}
}

// password is in every field of a workload that viewers must not read.
const password = "hunter2"

// furnish gives a tenant one resource of each kind, named web, and returns their ids by noun. The
// instance fails with an error that quotes its command.
func furnish(t *testing.T, a *apiservertest.API, tenant string) map[string]string {
	ctx, c := t.Context(), a.Client(a.Tenant(tenant))
	image := upload(t, c, api.CreateImage{Name: "web", Format: "raw"}, make([]byte, 1<<20))
	sure(c.CreateWorkload(ctx, api.CreateWorkload{Name: "vm", Kind: cluster.KindVM, Image: "web", CloudInit: "#cloud-config\npassword: " + password}))(t)
	workload := sure(c.CreateWorkload(ctx, api.CreateWorkload{
		Name:        "web",
		Kind:        cluster.KindContainer,
		Image:       "busybox",
		Entrypoint:  []string{password},
		Command:     []string{password},
		Environment: map[string]string{"PASSWORD": password},
		Options:     cluster.Options{Files: []cluster.File{{Target: "/etc/web.conf", Content: password}}},
	}))(t)
	instance := sure(c.CreateInstances(ctx, api.CreateInstances{Workload: "web", Name: "web"}))(t)[0]
	a.Until("the instance fails", func() bool { return sure(c.Instance(ctx, "web"))(t).State == cluster.Failed })
	const key = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIM1b9APNZdHfq+0wN+Qm9lnqYSbPpK7h13Iheh5Qq4O5"
	service, job, secret := uuid.NewString(), uuid.NewString(), uuid.NewString()
	a.Change(func(tx store.Tx) error {
		spec := cluster.ServiceSpec{Routes: []cluster.Route{{Host: "web.example.org", Port: 80}}}
		return state.Services.Add(tx, cluster.Service{ID: service, Name: "web", Tenant: tenant, Spec: spec})
	})

	a.Change(func(tx store.Tx) error {
		return state.Jobs.Add(tx, cluster.Job{ID: job, Name: "web", Tenant: tenant})
	})

	a.Change(func(tx store.Tx) error {
		return state.Secrets.Add(tx, cluster.Secret{ID: secret, Name: "web", Tenant: tenant})
	})
	source := sure(c.PutSource(ctx, "web", api.PutSource{
		Format:  cluster.SourceCompose,
		Content: &cluster.SourceContent{Variables: map[string]string{"PASSWORD": password}},
	}))(t)
	sure(c.ReportSource(ctx, "web", api.ReportSource{Version: 1, State: cluster.SourceFailed, Reason: password}))(t)
	login := uuid.NewString()
	a.Change(func(tx store.Tx) error {
		return state.Logins.Add(tx, cluster.RegistryLogin{ID: login, Registry: "web", Tenant: tenant})
	})
	deletion := uuid.NewString()
	a.Change(func(tx store.Tx) error {
		v := cluster.Volume{ID: uuid.NewString(), Name: "web", Tenant: tenant, Storage: cluster.StorageCeph}
		parts := []cluster.Part{{Role: cluster.PartVolume, Volume: v.ID}}
		return state.Deletions.Put(tx, cluster.Deletion{
			ID: deletion, Tenant: tenant, Subject: cluster.Subject{Volumes: []cluster.Volume{v}}, Parts: parts, Expires: time.Now().Add(time.Hour),
		})
	})
	snapshot, restore, repository, backup := uuid.NewString(), uuid.NewString(), uuid.NewString(), uuid.NewString()
	move, deletedBackup, grant := uuid.NewString(), uuid.NewString(), uuid.NewString()
	a.Change(func(tx store.Tx) error { // failed hooks quote their output
		now, failed := time.Now(), cluster.CopyFailed
		run := cluster.BackupRun{Number: 1, Started: now, Finished: now, Result: cluster.BackupFailed, Missed: []string{"instance web: " + password}}
		return errors.Join(
			state.Snapshots.Add(tx, cluster.Snapshot{ID: snapshot, Name: "web", Tenant: tenant, State: failed, Reason: password, Created: now}),
			state.Restores.Add(tx, cluster.Restore{ID: restore, Tenant: tenant, State: failed, Reason: password, Created: now, Finished: now}),
			state.Grants.Add(tx, cluster.Grant{ID: grant, Name: "web", Tenant: tenant, Nodes: []cluster.GrantNode{{Node: instance.Node, Warnings: []string{password}}}}),
			state.Moves.Add(tx, cluster.Move{ID: move, Tenant: tenant, Phase: cluster.MoveDone, Warnings: []string{password}, Created: now, Finished: now}),
			state.Repositories.Add(tx, cluster.Repository{ID: repository, Name: "web", Tenant: tenant, State: cluster.CopyReady, Run: run, Created: now}),
			state.DeletedBackups.Add(tx, cluster.Backup{ID: deletedBackup, Name: "old", Tenant: tenant, Repository: repository, State: cluster.CopyDeleted, Deleted: now}),
			state.Backups.Add(tx, cluster.Backup{ID: backup, Name: "web", Tenant: tenant, Repository: repository, State: failed, Reason: password, Created: now}))
	})
	sure(c.PutSecurityGroup(ctx, "web", api.PutSecurityGroup{}))(t)
	channel := sure(c.CreateChannel(ctx, api.CreateChannel{Name: "web", Type: cluster.ChannelMail, ChannelSettings: api.ChannelSettings{
		Address: new("smtp://mail.invalid"), From: new(password + "@example.com"), To: []string{password + "@example.com"},
	}}))(t)
	return map[string]string{
		"deleted-backups": deletedBackup,
		"channels":        channel.ID,
		"security-groups": sure(c.SecurityGroup(ctx, "web"))(t).ID,

		"snapshots":    snapshot,
		"restores":     restore,
		"grants":       grant,
		"moves":        move,
		"repositories": repository,
		"backups":      backup,
		"deletions":    deletion,
		"services":     service,
		"routes":       sure(c.Route(ctx, "web.example.org"))(t).ID,
		"domains":      sure(c.CreateDomain(ctx, api.CreateDomain{Name: "example.org"}))(t).ID,
		"jobs":         job,
		"secrets":      secret,
		"logins":       login,
		"sources":      source.ID,
		"tenants":      tenant,
		"workloads":    workload.ID,
		"logs":         sure(c.ListLogs(ctx, client.LogFilter{}))(t)[0].ID,
		"instances":    instance.ID,
		"cncis":        sure(c.CNCIs(ctx))(t)[0].ID,
		"images":       image.ID,
		"volumes":      createVolume(t, c, api.CreateVolume{Name: "web", SizeMiB: 1}).ID,
		"ssh-keys":     sure(c.CreateSSHKey(ctx, api.CreateSSHKey{Name: "web", Key: key}))(t).ID,
		"external-ips": sure(c.CreateExternalIP(ctx, api.CreateExternalIP{Pool: "web"}))(t).Address.String(),
		"users":        sure(c.CreateUser(ctx, api.CreateUser{Name: "web"}))(t).ID,
		"api-keys":     sure(c.CreateAPIKey(ctx, api.CreateAPIKey{Name: "web"}))(t).ID,
	}
}

func TestViewersReadWhyNoNodeTakesAnInstance(t *testing.T) {
	a := apiservertest.NewCluster(t)
	ctx, owner, viewer := t.Context(), a.Client(a.Tenant(apiservertest.Blue)), a.As(cluster.RoleViewer, apiservertest.Blue)
	workload := sleeper("web")
	workload.Requirements.Hostname = "absent"
	sure(owner.CreateWorkload(ctx, workload))(t)
	sure(owner.CreateInstances(ctx, api.CreateInstances{Workload: "web", Name: "web"}))(t)
	a.Until("the viewer reads the scheduler's reason", func() bool {
		return strings.HasPrefix(sure(viewer.Instance(ctx, "web"))(t).Reason, "no node ")
	})
}

func TestTenantsAndViewersSeeOnlyWhatIsTheirs(t *testing.T) {
	a := apiservertest.NewCluster(t)
	routes := routesOf(t, a)
	sure(a.Client(a.Operator()).CreatePool(t.Context(), api.CreatePool{Name: "web", Addresses: []string{"198.51.100.0/29"}}))(t)
	watchers := map[cluster.Role]func(string) []api.Change{}
	for _, role := range []cluster.Role{cluster.RoleViewer, cluster.RoleOwner} {
		watchers[role] = watching(t.Context(), t, a.As(role, apiservertest.Blue))
	}
	green, blue := furnish(t, a, apiservertest.Green), furnish(t, a, apiservertest.Blue)
	// what belongs to the cluster is as foreign to blue
	operator := a.Client(a.Operator())
	foreign := maps.Clone(green)
	foreign["cluster user"] = sure(operator.CreateUser(t.Context(), api.CreateUser{Name: "web"}))(t).ID
	foreign["operator's key"] = sure(operator.CreateAPIKey(t.Context(), api.CreateAPIKey{Name: "web", Role: cluster.RoleOperator}))(t).ID
	last := createVolume(t, a.Client(a.Tenant(apiservertest.Blue)), api.CreateVolume{Name: "last", SizeMiB: 1})
	noneOf := func(t *testing.T, ids map[string]string, what, text string) {
		t.Helper()
		for noun, id := range ids {
			if strings.Contains(text, id) {
				t.Errorf("%s reveals another tenant's %s: %s", what, noun, text)
			}
		}
	}

	t.Run("watch", func(t *testing.T) {
		for role, until := range watchers {
			text := string(sure(json.Marshal(until(last.ID)))(t))
			noneOf(t, foreign, "the watch", text)
			for _, private := range []string{password, blue["users"], blue["api-keys"]} {
				if seen := strings.Contains(text, private); seen != (role == cluster.RoleOwner) {
					t.Errorf("the %s's watch has %s: %t", role, private, seen)
				}
			}
		}
	})

	t.Run("viewer", func(t *testing.T) {
		viewer := newProber(t, a, "", a.Session("viewer", cluster.RoleViewer, apiservertest.Blue))
		member := newProber(t, a, "", a.Session("member", cluster.RoleMember, apiservertest.Blue))
		var holding []string
		for _, r := range routes {
			if r.level != "viewer" {
				continue
			}
			ref := cmp.Or(blue[r.noun()], "web")
			response, text := viewer.call(r, ref, "")
			if response.StatusCode != http.StatusOK || strings.Contains(text, password) || response.Header.Get("ETag") != "" {
				t.Errorf("%s: %s, ETag %q, %s", r, response.Status, response.Header.Get("ETag"), text)
			}
			if _, whole := member.call(r, ref, ""); strings.Contains(whole, password) {
				holding = append(holding, r.path)
				if !strings.Contains(text, `"redacted":true`) && !strings.Contains(text, api.Hidden) {
					t.Errorf("%s does not say that something is left out: %s", r, text)
				}
			}
		}
		want := []string{
			"/backups", "/backups/{}", "/channels", "/channels/{}", "/events", "/instances", "/instances/{}", "/instances/{}/explanation", "/moves", "/moves/{}",
			"/repositories", "/repositories/{}", "/restores", "/restores/{}", "/snapshots", "/snapshots/{}", "/status", "/workloads", "/workloads/{}",
		}
		if !slices.Equal(holding, want) {
			t.Errorf("members read the password at %v, want %v", holding, want)
		}
	})

	t.Run("another tenant", func(t *testing.T) {
		owner := newProber(t, a, "", a.Session("owner", cluster.RoleOwner, apiservertest.Green))
		for _, r := range routes {
			if !slices.Contains([]string{"viewer", "member", "owner"}, r.level) && r.method != http.MethodGet {
				continue
			}
			if r.method == http.MethodGet {
				_, text := owner.call(r, cmp.Or(green[r.noun()], "web"), "")
				noneOf(t, blue, r.String(), text)
				_, text = owner.call(r, "web", "")
				noneOf(t, blue, r.String()+" by name", text)
			}
			if r.level == "operator" {
				continue
			}
			if response, text := owner.call(r, "web", "blue"); r.forTenant && response.StatusCode != http.StatusNotFound {
				t.Errorf("%s for blue: %s %s", r, response.Status, text)
			}
		}
		// last, because the audit log quotes these ids to green
		for _, r := range routes {
			if !strings.Contains(r.path, "{}") || r.level == "operator" || r.noun() == "pools" {
				continue
			}
			if r.String() == "PUT /logins/{}" { // it takes a registry, not an id
				continue
			}
			if blue[r.noun()] == "" {
				t.Errorf("furnish creates no %s", r.noun())
			}
			if response, text := owner.call(r, blue[r.noun()], ""); response.StatusCode != http.StatusNotFound && !strings.Contains(text, "over a WebSocket") {
				t.Errorf("%s with blue's id: %s %s", r, response.Status, text)
			}
		}
		other := a.Client(a.Tenant(apiservertest.Green))
		if _, err := other.Exec(t.Context(), blue["instances"], client.Execution{Command: []string{"true"}}); !errors.Is(err, cluster.ErrNotFound) {
			t.Errorf("exec with blue's id: %v", err)
		}
		if err := other.Console(t.Context(), blue["instances"], client.Console{}); !errors.Is(err, cluster.ErrNotFound) {
			t.Errorf("console with blue's id: %v", err)
		}
	})
}

func TestCaller(t *testing.T) {
	a := apiservertest.New(t)
	file := a.Tenant(apiservertest.Green, apiservertest.Blue, "33333333-3333-4333-8333-333333333333")
	want := api.Caller{
		Name: "someone",
		By:   cluster.ByCertificate,
		Roles: []api.Membership{
			{Tenant: apiservertest.Blue, TenantName: "blue", Role: cluster.RoleOwner},
			{Tenant: apiservertest.Green, TenantName: "green", Role: cluster.RoleOwner},
		},
		Expires: sure(certs.LoadCertificate(file))(t).NotAfter,
		Cluster: "test",
	}
	if got := sure(a.Client(file).Caller(t.Context()))(t); !reflect.DeepEqual(got, want) {
		t.Errorf("caller = %+v, want %+v", got, want)
	}
}
