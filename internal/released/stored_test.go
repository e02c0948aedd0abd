package released

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"testing"

	"github.com/ciaocloud/ciao/cluster/apiserver/apiservertest"
)

// TestStore opens a backup of each release, and compares the answers of the API with those of that
// release, which a JSON file has by path.
func TestStore(t *testing.T) {
	t.Run("58271d7", func(t *testing.T) { compareAnswers(t, "testdata/store.backup", "testdata/store.json") })
	t.Run("2aa68c5", func(t *testing.T) {
		compareAnswers(t, "../../cluster/controller/testdata/store-2.backup", "testdata/store-2.json")
	})
}

func compareAnswers(t *testing.T, backupFile, answersFile string) {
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
			text, err := io.ReadAll(a.Get(a.Operator(), path).Body)
			if err != nil {
				t.Fatal(err)
			}
			var has any
			if err := json.Unmarshal(text, &has); err != nil {
				t.Fatalf("%v: %s", err, text)
			}
			contains(t, path, answers[path], has)
		})
	}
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
