package apiserver_test

import (
	"cmp"
	"io"
	"net/http"
	"path"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

type object = map[string]any

// dig returns the object at a path of keys, or nil.
func dig(value any, keys ...string) object {
	found, _ := value.(object)
	for _, key := range keys {
		found, _ = found[key].(object)
	}
	return found
}

// visit calls do for each object in a JSON value.
func visit(value any, do func(object)) {
	switch value := value.(type) {
	case object:
		do(value)
		for _, inner := range value {
			visit(inner, do)
		}
	case []any:
		for _, inner := range value {
			visit(inner, do)
		}
	}
}

// documentOf returns the OpenAPI document, and the responses of each route.
func documentOf(t *testing.T, a *apiservertest.API) (document object, responses map[string]object) {
	document, responses = dig(sure(jsonschema.UnmarshalJSON(a.Get(a.Operator(), "/openapi.json").Body))(t)), map[string]object{}
	for path, methods := range dig(document, "paths") {
		path = regexp.MustCompile(`\{\w+\}`).ReplaceAllString(strings.TrimPrefix(path, api.Version), "{}")
		for method, op := range dig(methods) {
			responses[strings.ToUpper(method)+" "+path] = dig(op, "responses")
		}
	}
	return document, responses
}

func TestOpenAPIDocumentAllowsAdditions(t *testing.T) {
	a := apiservertest.New(t)
	document, responses := documentOf(t, a)
	if version := document["openapi"].(string); !strings.HasPrefix(version, "3.1.") {
		t.Errorf("version = %s, want 3.1", version)
	}
	schemas, seen := dig(document, "components", "schemas"), map[string]bool{}
	var isOpen func(object)
	isOpen = func(schema object) {
		if values, _ := schema["enum"].([]any); len(values) > 1 || schema["additionalProperties"] == false {
			t.Errorf("a response has the closed schema %v", schema)
		}
		if ref, _ := schema["$ref"].(string); ref != "" && !seen[path.Base(ref)] {
			seen[path.Base(ref)] = true
			visit(schemas[path.Base(ref)], isOpen)
		}
	}
	for route, all := range responses {
		if dig(all, "default", "content", "application/problem+json", "schema") == nil {
			t.Errorf("%s has no default error", route)
		}
		visit(all, isOpen)
	}
	if !seen["Requirements"] || dig(schemas, "CreateAPIKey")["additionalProperties"] != false {
		t.Error("want Requirements in responses, and the request CreateAPIKey closed")
	}
	const misspelt = `{"name": "web", "kind": "container", "image": "busybox", "requirements": {"vcpu": 1}}`
	response, text := newProber(t, a, a.Tenant(apiservertest.Blue), "").send("POST", "/v1/workloads", misspelt)
	if response.StatusCode != http.StatusUnprocessableEntity || !strings.Contains(text, "requirements.vcpu") {
		t.Errorf("an unknown field in a type of both directions: %s %s", response.Status, text)
	}
}

// The schemas are closed again here, to find fields and values that the document omits.
func TestResponsesMatchTheOpenAPIDocument(t *testing.T) {
	a := apiservertest.NewCluster(t)
	document, responses := documentOf(t, a)
	visit(document, func(schema object) {
		if schema["type"] == "object" && schema["properties"] != nil {
			schema["additionalProperties"] = false
		}
		if known := schema["x-extensible-enum"]; known != nil {
			schema["enum"] = known
		}
	})
	compiler := jsonschema.NewCompiler()
	sure(0, compiler.AddResource("openapi.json", document))(t)
	check := func(route string, response *http.Response, text string) {
		t.Helper()
		declared := dig(responses[route], strconv.Itoa(response.StatusCode))
		if response.StatusCode >= 400 {
			declared = dig(responses[route], "default")
		}
		content := dig(declared, "content", response.Header.Get("Content-Type"))
		if declared == nil || content == nil && (text != "" || declared["content"] != nil) {
			t.Errorf("%s: %s with %q is not declared: %.100s", route, response.Status, response.Header.Get("Content-Type"), text)
		} else if ref, named := dig(content, "schema")["$ref"].(string); named {
			body := sure(jsonschema.UnmarshalJSON(strings.NewReader(text)))(t)
			if err := sure(compiler.Compile("openapi.json" + ref))(t).Validate(body); err != nil {
				t.Errorf("%s: %s: %v", route, response.Status, err)
			}
		}
	}

	sure(a.Client(a.Operator()).CreatePool(t.Context(), api.CreatePool{Name: "web", Addresses: []string{"198.51.100.0/29"}}))(t)
	ids, operator := furnish(t, a, apiservertest.Blue), newProber(t, a, a.Operator(), "")
	for _, test := range []struct {
		header, value string
		status        int
	}{{"Range", "bytes=0-0", 206}, {"If-None-Match", "*", 304}, {"If-Match", `"x"`, 412}, {"Range", "bytes=999999999-", 416}} {
		request := sure(http.NewRequestWithContext(t.Context(), "GET", "https://"+a.Address+"/v1/images/"+ids["images"]+"/content", nil))(t)
		request.Header.Set(test.header, test.value)
		response := sure(operator.transport.RoundTrip(request))(t)
		check("GET /images/{}/content", response, string(sure(io.ReadAll(response.Body))(t)))
		if response.Body.Close(); response.StatusCode != test.status {
			t.Errorf("%+v: %s", test, response.Status)
		}
	}
	viewer, routes := newProber(t, a, "", a.Session("viewer", cluster.RoleViewer, apiservertest.Blue)), routesOf(t, a)
	for _, method := range []string{"GET", "PUT", "PATCH", "POST", "DELETE"} {
		for _, r := range routes {
			for _, caller := range []prober{viewer, operator} {
				// One would send mail, and the other waits for the tenant to be empty.
				if r.method == method && r.path != "/channels/{}/test" && r.String() != "DELETE /tenants/{}" {
					response, text := caller.call(r, cmp.Or(ids[r.noun()], "web"), "blue")
					check(r.String(), response, text)
				}
			}
		}
	}
}
