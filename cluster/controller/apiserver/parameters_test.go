package apiserver_test

import (
	"encoding/json"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

type documentedParameter struct {
	Name, In string
	Explode  bool
}

type documentedOperation struct {
	Parameters  []documentedParameter
	RequestBody any
}

// documented returns the operations of the OpenAPI document by path and method.
func documented(t *testing.T, a *apiservertest.API) map[string]map[string]documentedOperation {
	var document struct {
		Paths map[string]map[string]documentedOperation
	}
	sure(0, json.NewDecoder(a.Get(a.Operator(), "/openapi.json").Body).Decode(&document))(t)
	return document.Paths
}

func TestNoChangeIgnoresAParameter(t *testing.T) {
	a := apiservertest.New(t)
	operator := newProber(t, a, a.Operator(), "")
	for path, methods := range documented(t, a) {
		delete(methods, "get")
		target := regexp.MustCompile(`\{\w+\}`).ReplaceAllString(path, "1")
		for method, op := range methods {
			refused := func(query, body, says string) {
				t.Helper()
				response, text := operator.send(strings.ToUpper(method), target+"?tenant=blue&"+query, body)
				if response.StatusCode != http.StatusUnprocessableEntity || !strings.Contains(text, says) {
					t.Errorf("%s %s?%s %s: %s %s, want %q", method, path, query, body, response.Status, text, says)
				}
			}
			// The message shows that what package client adds was accepted.
			added := map[string]string{"delete": "purge=true&"}[method]
			refused(added+"dry_run=true", "", `dry_run\" is unknown`)
			refused("label=100%", "", "malformed")
			if op.RequestBody == nil {
				refused("", `{"service": "preview"}`, "takes no body")
			}
			for _, p := range op.Parameters {
				switch {
				case p.In != "query":
				case p.Name == "tenant":
					refused("tenant=green", "", "is repeated")
				case !p.Explode:
					refused(p.Name+"=1&"+p.Name+"=0", "", "is repeated")
					fallthrough
				default:
					refused(p.Name+"=", "", "is empty")
				}
			}
		}
	}
}

func TestDeletionsTakeTheFiltersOfTheirLists(t *testing.T) {
	paging := []string{"after", "limit", "offset", "sort", "order"}
	// Events are stored in batches of one tenant, so their deletion refuses narrower filters.
	refused := map[string][]string{"/v1/events": {"instance", "node", "service", "since", "severity"}}
	for path, methods := range documented(t, apiservertest.New(t)) {
		deletion, exists := methods["delete"]
		for _, p := range methods["get"].Parameters {
			if exists && !slices.Contains(deletion.Parameters, p) && !slices.Contains(slices.Concat(paging, refused[path]), p.Name) {
				t.Errorf("GET %s has the parameter %s, and DELETE does not", path, p.Name)
			}
		}
	}
}

func TestBulkDeletionsSpareWhatIsNotSelected(t *testing.T) {
	a := apiservertest.NewCluster(t)
	ctx, certificate := t.Context(), a.Tenant(apiservertest.Blue)
	blue, raw := a.Client(certificate), newProber(t, a, certificate, "")
	sure(blue.CreateWorkload(ctx, sleeper("web")))(t)
	sure(blue.CreateInstances(ctx, api.CreateInstances{Workload: "web", Name: "production", Labels: map[string]string{"env": "prod"}}))(t)
	sure(blue.PutService(ctx, "preview", api.PutService{Workload: "web", Count: new(1)}))(t)
	a.Until("the service has an instance", func() bool {
		return len(sure(blue.Instances(ctx, client.InstanceFilter{Service: "preview"}))(t)) == 1
	})
	for suffix, says := range map[string]string{
		"?service=preview":               `"count":1`,
		"?label=env=test&purge":          `"count":0`,
		"?label=env=":                    `"count":0`,
		"?job=nightly":                   "not-found",
		"?tenant=":                       "is empty",
		"?search=+":                      "is empty",
		"?label":                         "is empty",
		"?label=env=prod&label=":         "is empty",
		"?label=env=test&label=env=prod": "two values",
		"?label=env=test;state=failed":   "malformed",
		"?limit=1":                       "is unknown",
		"?=preview":                      "is unknown",
		"/":                              "segment of the path",
		"/.":                             "segment of the path",
		"/web/..":                        "segment of the path",
	} {
		if _, text := raw.send("DELETE", "/v1/instances"+suffix, "{}"); !strings.Contains(text, says) {
			t.Errorf("%s: %s, want %s", suffix, text, says)
		}
		if sure(blue.Instance(ctx, "production"))(t).State == cluster.Deleting {
			t.Fatalf("%s deleted an unrelated instance", suffix)
		}
	}

	operator := newProber(t, a, a.Operator(), "")
	if _, text := operator.send("POST", "/v1/certificates/revoke", `{"refs":["someone"],"all":true,"tenant":""}`); !strings.Contains(text, "body.tenant") {
		t.Errorf("a revocation with an empty tenant: %s", text)
	}
	response, text := operator.send("DELETE", "/v1/events?tenant=green", "")
	if response.StatusCode != http.StatusOK || !strings.Contains(text, `"count":0`) {
		t.Errorf("deleting the events of a tenant that has none: %s %s", response.Status, text)
	}
}
