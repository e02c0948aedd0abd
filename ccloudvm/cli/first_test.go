package cli

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// TestOutputOfTheFirstRelease: scripts find every field that `-o json` had in release 0.1.
func TestOutputOfTheFirstRelease(t *testing.T) {
	if err := os.CopyFS(filepath.Join(home(t), ".local/share/ccloudvm"), os.DirFS("../instance/testdata/first")); err != nil {
		t.Fatal(err)
	}
	for file, args := range map[string][]string{"list.json": {"list", "-o", "json"}, "status.json": {"status", "web", "-o", "json"}} {
		text, err := os.ReadFile("testdata/first/" + file)
		if err != nil {
			t.Fatal(err)
		}
		code, out, complaint := call(args...)
		var was, is any
		if err := json.Unmarshal(text, &was); err != nil {
			t.Fatal(err)
		}
		if err := json.Unmarshal([]byte(out), &is); code != 0 || err != nil {
			t.Fatalf("%v: exit code %d, %v: %s", args, code, err, complaint)
		}
		sameFields(t, args[0], was, is)
	}
}

// sameFields fails where a field is gone or has another type.
func sameFields(t *testing.T, where string, was, is any) {
	t.Helper()
	if fmt.Sprintf("%T", was) != fmt.Sprintf("%T", is) {
		t.Errorf("%s was a %T, and is a %T", where, was, is)
		return
	}
	switch was := was.(type) {
	case map[string]any:
		for name, value := range was {
			sameFields(t, where+"."+name, value, is.(map[string]any)[name])
		}
	case []any:
		if len(is.([]any)) < len(was) {
			t.Errorf("%s had %d items, and has %d", where, len(was), len(is.([]any)))
			return
		}
		for i, value := range was {
			sameFields(t, fmt.Sprintf("%s[%d]", where, i), value, is.([]any)[i])
		}
	}
}
