package cluster

import (
	"slices"
	"strings"
	"testing"
)

func TestAliases(t *testing.T) {
	label := strings.Repeat("a", 63)
	for want, specs := range map[string][][]string{
		"": {nil, {"db", "DB_main", "_srv.api.example.com", "1st-", label}},
		"is not a DNS name": {
			{""}, {"db."}, {".db"}, {"a..b"}, {"a b"}, {"db\n"}, {"*.db"}, {"bücher"}, {label + "a"},
			{strings.Repeat(label+".", 4) + "a"},
		},
		`aliases[1]: "DB" is already listed`: {{"db", "DB"}},
		"must be at most 32":                 {slices.Repeat([]string{"db"}, MaxAliases+1)},
	} {
		for _, aliases := range specs {
			err := ServiceSpec{Project: "shop", Aliases: aliases}.Validate()
			if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("%q: got %v, want %q", aliases, err, want)
			}
		}
	}
	if err := (ServiceSpec{Aliases: []string{"db"}}).Validate(); err == nil {
		t.Error("an alias without a project was accepted")
	}
}
