package nouns

import (
	"strings"
	"testing"
)

func TestReplaceIDs(t *testing.T) {
	const id = "33333333-3333-4333-8333-333333333333"
	for text, want := range map[string]string{
		"ID":                          "web",
		"node ID: full; node ID.":     "node web: full; node web.",
		"(left node ID) ID ID":        "(left node web) web web",
		"open /var/lib/ID: no space":  "",
		"remove ID.qcow2 and ID/disk": "",
		"choose one: a (ID), a (ID)":  "",
		"run `ciao delete node ID x`": "",
		`volume "ID": not found`:      "",
	} {
		if want == "" {
			want = text
		}
		got := ReplaceIDs(strings.ReplaceAll(text, "ID", id), func(string) string { return "web" })
		if got = strings.ReplaceAll(got, id, "ID"); got != want {
			t.Errorf("%s became %s", text, got)
		}
	}
}
