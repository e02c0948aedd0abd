package singlevm

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"testing"

	"github.com/ciaocloud/ciao/internal/terminal"
)

// TestStatusOfTheFirstRelease checks that `singlevm status -o json` has every field that it had in
// release 0.1.
func TestStatusOfTheFirstRelease(t *testing.T) {
	was, err := os.ReadFile("testdata/first/status.json")
	if err != nil {
		t.Fatal(err)
	}
	var daemons struct{ Items []daemonStatus }
	if err := json.Unmarshal(was, &daemons); err != nil {
		t.Fatal(err)
	}
	var is bytes.Buffer
	if err := terminal.List(&is, terminal.Output{Format: "json"}, daemons.Items, statusColumns); err != nil {
		t.Fatal(err)
	}
	var before, after struct{ Items []map[string]any }
	if err := errors.Join(json.Unmarshal(was, &before), json.Unmarshal(is.Bytes(), &after)); err != nil || len(after.Items) != len(before.Items) {
		t.Fatalf("%v:\n%s", err, is.Bytes())
	}
	for i, daemon := range before.Items {
		for field, value := range daemon {
			if got := after.Items[i][field]; got != value {
				t.Errorf("%s of %s was %v, and is %v", field, daemon["name"], value, got)
			}
		}
	}
}
