package released

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

// TestStore opens a backup of each release, and compares the answers of the API with those of that
// release, which a JSON file has by path.
func TestStore(t *testing.T) {
	t.Run("0.1", func(t *testing.T) {
		compareAnswers(t, "testdata/store.backup", "testdata/store.json", apiservertest.Blue)
	})
	t.Run("0.2", func(t *testing.T) {
		compareAnswers(t, "../../cluster/controller/usecase/testdata/store-2.backup", "testdata/store-2.json", "d56274e1-8a1d-4020-b8f2-b0878239933e")
	})
	t.Run("0.3", func(t *testing.T) {
		compareAnswers(t, "../../cluster/controller/usecase/testdata/store-8.backup", "testdata/store-8.json", "a575ff5f-56d1-4495-bf09-3274a143db8d")
	})
	t.Run("0.4", func(t *testing.T) {
		compareAnswers(t, "testdata/store-14.backup", "testdata/store-14.json", "69af6347-84f7-44bc-9fb0-1e4ae4ac50aa")
	})
	t.Run("0.5", func(t *testing.T) {
		compareAnswers(t, "../../cluster/controller/usecase/testdata/store-24.backup", "testdata/store-24.json", "9cc26056-6b90-47be-9b13-20374503432c")
	})
	t.Run("0.6", func(t *testing.T) {
		compareAnswers(t, "../../cluster/controller/usecase/testdata/store-26.backup", "testdata/store-26.json", "8d15b653-7bf1-4b3c-818d-8a58949544b7")
	})
}

func compareAnswers(t *testing.T, backupFile, answersFile, tenant string) {
	saved, err := os.Open(backupFile)
	if err != nil {
		t.Fatal(err)
	}
	defer saved.Close()
	a := apiservertest.NewFrom(t, saved)
	text, err := os.ReadFile(answersFile)
	if err != nil {
		t.Fatal(err)
	}
	var answers map[string]any
	if err := json.Unmarshal(text, &answers); err != nil {
		t.Fatal(err)
	}
	for _, path := range slices.Sorted(maps.Keys(answers)) {
		t.Run(path, func(t *testing.T) {
			contains(t, path, answers[path], get(t, a, a.Operator(), path))
			if path == "/v1/nodes" {
				return // operators only
			}
			// A tenant sees other values and fewer items, but every field.
			has := fieldsOf("", get(t, a, a.Tenant(tenant), path))
			for _, field := range fieldsOf("", answers[path]) {
				if !slices.Contains(has, field) {
					t.Errorf("a tenant's %s had the field %s", path, field)
				}
			}
		})
	}
}

func get(t *testing.T, a *apiservertest.API, certificate, path string) (answer any) {
	t.Helper()
	text, err := io.ReadAll(a.Get(certificate, path).Body)
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(text, &answer); err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	return answer
}

// fieldsOf lists the paths of all fields of a JSON value.
func fieldsOf(path string, value any) (fields []string) {
	switch value := value.(type) {
	case map[string]any:
		for name, inner := range value {
			fields = append(append(fields, path+"."+name), fieldsOf(path+"."+name, inner)...)
		}
	case []any:
		for _, item := range value {
			fields = append(fields, fieldsOf(path+"[]", item)...)
		}
	}
	return fields
}

// contains fails where something that was there is missing or has another value. Objects may have
// more fields.
func contains(t *testing.T, where string, was, is any) {
	t.Helper()
	switch was := was.(type) {
	case map[string]any:
		is, _ := is.(map[string]any)
		for name, value := range was {
			contains(t, where+"."+name, value, is[name])
		}
	case []any:
		is, _ := is.([]any)
		if strings.HasSuffix(where, "/quota.stored") { // each new noun adds its bounds
			is = slices.DeleteFunc(is, func(bound any) bool {
				return !slices.ContainsFunc(was, func(old any) bool { return old.(map[string]any)["name"] == bound.(map[string]any)["name"] })
			})
		}
		if strings.HasSuffix(where, "/quota.items") { // new quotas come last
			is = is[:min(len(is), len(was))]
		}
		if len(is) != len(was) {
			t.Errorf("%s has %d items, want %d", where, len(is), len(was))
			return
		}
		for i, value := range was {
			contains(t, fmt.Sprintf("%s[%d]", where, i), value, is[i])
		}
	default:
		if was != is {
			t.Errorf("%s is %v, and was %v", where, is, was)
		}
	}
}
