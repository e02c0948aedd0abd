package agent

import "testing"

func TestBuiltIn(t *testing.T) {
	for _, name := range Names("") {
		a, err := Load(t.TempDir(), name)
		if err != nil {
			t.Fatal(err)
		}
		if _, _, err := a.Files(t.TempDir(), "/a", "/a"); err != nil {
			t.Fatal(err)
		}
	}
}
