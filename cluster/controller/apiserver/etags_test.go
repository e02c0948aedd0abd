package apiserver_test

import (
	"crypto/tls"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

// matching calls as an operator with an If-Match, and returns the status, the ETag and the body.
func matching(t *testing.T, a *apiservertest.API, method, path, match, body string) (status int, tag, answer string) {
	t.Helper()
	operator := a.Operator()
	pair, err := tls.LoadX509KeyPair(operator, operator)
	if err != nil {
		t.Fatal(err)
	}
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: a.Authority.Pool(), Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS13}}
	defer transport.CloseIdleConnections()
	request, err := http.NewRequestWithContext(t.Context(), method, "https://"+a.Address+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Content-Type", "application/json")
	if match != "" {
		request.Header.Set("If-Match", match)
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	data, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, response.Header.Get("ETag"), string(data)
}

func TestIfMatch(t *testing.T) {
	a := apiservertest.New(t)
	for _, test := range []struct{ path, method, change, another string }{
		{"/v1/tenants/blue/quota", "PUT", `{"limits":{"instances":"7"}}`, `{"limits":{"instances":"8"}}`},
		{"/v1/tenants/blue", "PATCH", `{"subnet_bits":26}`, `{"subnet_bits":27}`},
	} {
		t.Run(test.path, func(t *testing.T) {
			_, read, _ := matching(t, a, "GET", test.path, "", "")
			if read == "" {
				t.Fatal("what is read has no ETag")
			}
			status, changed, answer := matching(t, a, test.method, test.path, read, test.change)
			if status != http.StatusOK || changed == read || changed == "" {
				t.Fatalf("change of what was read: %d, ETag %s after %s: %s", status, changed, read, answer)
			}
			status, _, answer = matching(t, a, test.method, test.path, read, test.another)
			if status != http.StatusPreconditionFailed || !strings.Contains(answer, "read it again") || !strings.Contains(answer, `"code":"conflict"`) {
				t.Errorf("change of what has changed: %d %s", status, answer)
			}
			if _, now, _ := matching(t, a, "GET", test.path, "", ""); now != changed {
				t.Errorf("ETag is %s after a change that was answered with %s", now, changed)
			}
			other := `"` + strings.Repeat("0", 32) + `"`
			for _, c := range []struct {
				match  string // TAG stands for that of the thing as it is
				status int
			}{
				{"", http.StatusOK}, {"*", http.StatusOK}, {"TAG", http.StatusOK},
				{other + ", TAG", http.StatusOK}, {"TAG," + other + ",", http.StatusOK}, {` , W/"x" ,"a,b",TAG`, http.StatusOK},
				{`"x"`, http.StatusPreconditionFailed}, {other + ", " + read, http.StatusPreconditionFailed}, {"W/TAG", http.StatusPreconditionFailed},
				{" ", http.StatusUnprocessableEntity}, {",", http.StatusUnprocessableEntity},
				{"x", http.StatusUnprocessableEntity}, {"TAG TAG", http.StatusUnprocessableEntity}, {`TAG, "`, http.StatusUnprocessableEntity}, {"TAG, *", http.StatusUnprocessableEntity},
			} {
				_, now, _ := matching(t, a, "GET", test.path, "", "")
				if status, _, answer = matching(t, a, test.method, test.path, strings.ReplaceAll(c.match, "TAG", now), test.another); status != c.status {
					t.Errorf("change with If-Match %s: %d %s, want %d", c.match, status, answer, c.status)
				}
			}
		})
	}
}

// Of two who have looked at the same thing, the second to change it is told to read it again.
// Whoever does can change it.
func TestUpdatesAreNotLost(t *testing.T) {
	a := apiservertest.New(t)
	blue, operator := a.Client(a.Tenant(apiservertest.Blue)), a.Client(a.Operator())
	made := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	made(blue.CreateWorkload(t.Context(), sleeper("sleeper")))
	made(blue.CreateWorkload(t.Context(), sleeper("spare")))
	made(blue.CreateInstances(t.Context(), api.CreateInstances{Workload: "sleeper", Name: "web"}))
	made(blue.CreateInstances(t.Context(), api.CreateInstances{Workload: "sleeper", Name: "idle"}))
	made(blue.StopInstance(t.Context(), "idle"))
	made(blue.CreateVolume(t.Context(), api.CreateVolume{Name: "data", SizeMiB: 8}))
	made(blue.CreateImage(t.Context(), api.CreateImage{Name: "one", Bytes: 1}))
	made(operator.CreatePool(t.Context(), api.CreatePool{Name: "public", Addresses: []string{"198.51.100.1"}}))
	made(blue.CreateExternalIP(t.Context(), api.CreateExternalIP{Pool: "public"}))
	image, err := blue.Image(t.Context(), "one")
	made(image, err)
	type change struct{ method, action, body string }
	remove := change{method: "DELETE"}
	for _, test := range []struct {
		path          string
		first, second change
	}{
		{"/v1/instances/web", change{"POST", "/stop", ""}, remove},
		{"/v1/volumes/data", change{"POST", "/attach", `{"instance":"idle","target":"/data"}`}, change{"POST", "/detach", ""}},
		{"/v1/images/" + image.ID, change{"PATCH", "", `{"name":"other"}`}, remove},
		{"/v1/external-ips/198.51.100.1", change{"POST", "/attach", `{"instance":"idle"}`}, change{"POST", "/detach", ""}},
		{"/v1/pools/public", change{"PATCH", "", `{"add":["198.51.100.8"]}`}, change{"PATCH", "", `{"remove":["198.51.100.8"]}`}},
		{"/v1/tenants/" + apiservertest.Green, change{"PATCH", "", `{"name":"lime"}`}, remove},
	} {
		t.Run(test.path, func(t *testing.T) {
			do := func(c change, match string) (int, string, string) {
				return matching(t, a, c.method, test.path+c.action, match, c.body)
			}
			_, seen, _ := matching(t, a, "GET", test.path, "", "")
			status, after, answer := do(test.first, seen)
			if status != http.StatusOK || after == seen {
				t.Fatalf("the first change: %d, ETag %s after %s: %s", status, after, seen, answer)
			}
			if status, _, answer := do(test.second, seen); status != http.StatusPreconditionFailed || !strings.Contains(answer, "read it again") {
				t.Errorf("the second change: %d %s", status, answer)
			}
			if _, now, _ := matching(t, a, "GET", test.path, "", ""); now != after {
				t.Errorf("ETag is %s after a change that was answered with %s", now, after)
			}
			if status, _, answer := do(test.second, after); status >= 300 {
				t.Errorf("having looked again: %d %s", status, answer)
			}
		})
	}
}

// What never changes but for its end is guarded as well: another one may have its name by now.
func TestIfMatchAfterRecreation(t *testing.T) {
	a := apiservertest.New(t)
	for _, test := range []struct{ list, path, body string }{
		{"/v1/workloads?tenant=blue", "/v1/workloads/x?tenant=blue", `{"name":"x","kind":"container","image":"busybox"}`},
		{"/v1/ssh-keys?tenant=blue", "/v1/ssh-keys/x?tenant=blue", `{"name":"x","key":"ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIM1b9APNZdHfq+0wN+Qm9lnqYSbPpK7h13Iheh5Qq4O5"}`},
	} {
		matching(t, a, "POST", test.list, "", test.body)
		_, seen, _ := matching(t, a, "GET", test.path, "", "")
		matching(t, a, "DELETE", test.path, seen, "")
		matching(t, a, "POST", test.list, "", test.body)
		if status, _, answer := matching(t, a, "DELETE", test.path, seen, ""); status != http.StatusPreconditionFailed {
			t.Errorf("DELETE %s: %d %s", test.path, status, answer)
		}
	}
}

// A node's tag changes with what is to become of it, and not with how much runs there or when it
// was last heard of.
func TestNodesAreGuarded(t *testing.T) {
	a := apiservertest.NewCluster(t)
	blue := a.Client(a.Tenant(apiservertest.Blue))
	if _, err := blue.CreateWorkload(t.Context(), api.CreateWorkload{Name: "idle", Kind: cluster.KindContainer, Image: "busybox"}); err != nil {
		t.Fatal(err)
	}
	runs := func(number int) {
		t.Helper()
		if _, err := blue.CreateInstances(t.Context(), api.CreateInstances{Workload: "idle"}); err != nil {
			t.Fatal(err)
		}
		a.Until("the node runs them", func() bool {
			node, err := a.Controller.Node(t.Context(), "simulated")
			return err == nil && node.Running == number
		})
	}
	const path = "/v1/nodes/simulated"
	runs(1)
	_, seen, _ := matching(t, a, "GET", path, "", "")
	runs(2)
	if status, after, answer := matching(t, a, "POST", path+"/restore", seen, ""); status != http.StatusOK || after != seen {
		t.Errorf("a change of what is the same: %d %s", status, answer)
	}
	if _, err := blue.DeleteInstances(t.Context(), client.InstanceFilter{}); err != nil {
		t.Fatal(err)
	}
	if status, _, answer := matching(t, a, "POST", path+"/evacuate?lost=true", `"00000000000000000000000000000000"`, ""); status != http.StatusPreconditionFailed {
		t.Errorf("a change of what is another: %d %s", status, answer)
	}
}
