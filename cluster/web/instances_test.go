package web_test

import (
	"html"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/web"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
)

// hiddenFields returns the hidden fields of a confirmation, and its button, as names and values.
func hiddenFields(p webtest.Page) []string {
	_, form, _ := strings.Cut(p.HTML, `class="card dialog"`)
	fields := []string{"confirmed", "yes"}
	for _, match := range regexp.MustCompile(`type="hidden" name="([^"]*)" value="([^"]*)"`).FindAllStringSubmatch(form, -1) {
		fields = append(fields, match[1], html.UnescapeString(match[2]))
	}
	return fields
}

func wantedInstances(t *testing.T, c *client.Client) (names []string) {
	t.Helper()
	all, err := c.Instances(t.Context(), client.InstanceFilter{})
	if err != nil {
		t.Fatal(err)
	}
	for _, i := range all {
		if i.Desired != cluster.WantDeleted {
			names = append(names, i.Name)
		}
	}
	slices.Sort(names)
	return names
}

// TestDeleteAllThatMatch: the answer to the question affects what the question listed, and neither
// what the filter hid, nor another tenant, nor what was created in the meantime.
func TestDeleteAllThatMatch(t *testing.T) {
	t.Parallel()
	c := webtest.New(t).Fill()
	blue := c.AsOwner(apiservertest.Blue)
	before := wantedInstances(t, blue.Client)
	question := blue.Post("/t/blue/instances", "do", "delete", "all", "yes", "search", "tier=front").
		Expect(t, http.StatusOK, "Delete 3 instances?", "ciao delete instance web-1 web-2 web-3")
	if got := wantedInstances(t, blue.Client); !slices.Equal(got, before) {
		t.Fatalf("asking has left %v of %v", got, before)
	}
	if _, err := blue.Client.CreateInstances(t.Context(), api.CreateInstances{Workload: "web", Name: "late", Labels: map[string]string{"tier": "front"}}); err != nil {
		t.Fatal(err)
	}
	blue.Post("/t/blue/instances", hiddenFields(question)...).Expect(t, http.StatusOK, "3 instances are being deleted.")
	if got, want := wantedInstances(t, blue.Client), []string{"analytics", "cache", "db", "late", "nightly-1-1", "report", "sessions-1"}; !slices.Equal(got, want) {
		t.Errorf("blue has %v, want %v", got, want)
	}
	if got := wantedInstances(t, c.AsOwner(apiservertest.Green).Client); !slices.Equal(got, before) {
		t.Errorf("green has %v, want %v", got, before)
	}
}

func TestRestartStartsAnotherGeneration(t *testing.T) {
	t.Parallel()
	blue := webtest.New(t).Fill().AsOwner(apiservertest.Blue)
	before, err := blue.Client.Instance(t.Context(), "db")
	if err != nil {
		t.Fatal(err)
	}
	page := blue.Post("/t/blue/instances", "do", "restart", "id", before.ID, "back", "/t/blue/instances/db").Expect(t, http.StatusOK, "db is starting again.")
	after, err := blue.Client.Wait(t.Context(), []api.Instance{before}, client.Active, nil)
	if err != nil || after[0].Generation != before.Generation+1 || page.Path != "/t/blue/instances/db" {
		t.Errorf("at %s: generation %d became %+v, %v", page.Path, before.Generation, after, err)
	}
}

func TestButtonsDoNotStartAnInstanceWithoutItsLostData(t *testing.T) {
	t.Parallel()
	c := webtest.NewStill(t)
	id := c.AddHeldInstance("db")
	for _, verb := range []string{"start", "restart"} {
		c.AsOwner(apiservertest.Blue).Post("/t/blue/instances", "do", verb, "id", id).Expect(t, http.StatusConflict, "its data was lost")
	}
}

func TestWhyItIsNotRunning(t *testing.T) {
	t.Parallel()
	blue := webtest.New(t).Fill().AsOwner(apiservertest.Blue)
	for _, path := range []string{"/", "/t/blue/instances", "/t/blue/instances/analytics"} {
		blue.Get(path).Expect(t, http.StatusOK, "no node could take")
	}
	blue.Get("/t/blue/instances/analytics").Expect(t, http.StatusOK, "now: still no node can take it", "ask an operator for a larger node")
	blue.Get("/t/blue/instances/report").Expect(t, http.StatusOK, "Why is it not running?", "exited with code 3", `href="/t/blue/instances/report/log">Read the log`)
	if page := blue.Get("/t/blue/instances/db").Expect(t, http.StatusOK); strings.Contains(page.HTML, "not running") {
		t.Error("an active instance is said not to run")
	}
}

func TestWorkloadFormKeepsTheTabsItCameFrom(t *testing.T) {
	t.Parallel()
	blue := webtest.New(t).AsOwner(apiservertest.Blue)
	const path = "/t/blue/new/workload?for=instances"
	blue.Get("/t/blue/create").Expect(t, http.StatusOK, `href="`+path+`">YAML`)
	blue.Post(path, "yaml", "kind: none").Expect(t, http.StatusUnprocessableEntity, `aria-current="page">YAML`, `action="`+path+`"`)
}

func TestLocalAddress(t *testing.T) {
	for _, address := range []string{"//example.com", `/\example.com`, "/%5Cexample.com", `/a#/../\example.com`, "https://example.com/", "/\t/example.com", "javascript:x", "t/blue"} {
		if got := web.LocalAddress(address); got != "" {
			t.Errorf("%q counts as local", got)
		}
	}
	if local := "/t/blue/instances?search=a%2F%2Fb"; web.LocalAddress(local) != local {
		t.Errorf("%q does not count as local", local)
	}
}
