package main

import (
	"fmt"
	"io"
	"strings"
	"testing"
)

func TestJudge(t *testing.T) {
	const (
		config   = `{"config": {"scan_level": "symbol"}}`
		reviewed = `{"osv": {"id": "GO-2026-4887", "affected": [{"ecosystem_specific": {}}]}}`
		specific = `{"osv": {"id": "GO-2026-4887", "affected": [{"ecosystem_specific": {"imports": [{}]}}]}}`
		another  = `{"osv": {"id": "GO-2099-1"}}`
	)
	found := func(id, fixed, path, function string) string {
		return fmt.Sprintf(`{"finding": {"osv": %q, "fixed_version": %q, "trace": [{"package": "github.com/docker/docker/%s", "function": %q}]}}`, id, fixed, path, function)
	}
	client := found("GO-2026-4887", "", "client", "Ping")
	for name, test := range map[string]struct {
		stream string
		passes bool
	}{
		"no findings":                   {config + another, true},
		"imported, but never called":    {config + another + found("GO-2099-1", "", "client", ""), true},
		"the client, for the daemon":    {config + reviewed + client + found("GO-2026-4887", "", "api/types", "init"), true},
		"the daemon as well":            {config + reviewed + client + found("GO-2026-4887", "", "pkg/authorization", "init"), false},
		"a package with a similar name": {config + reviewed + found("GO-2026-4887", "", "clientele", "init"), false},
		"the advisory names the client": {config + specific + client, false},
		"a fix has appeared":            {config + reviewed + found("GO-2026-4887", "v28.6.0", "client", "Ping"), false},
		"another advisory":              {config + another + found("GO-2099-1", "", "client", "Ping"), false},
		"no output":                     {"", false},
		"an empty database":             {config, false},
		"a scan of modules":             {`{"config": {"scan_level": "module"}}` + another, false},
		"cut off":                       {config + another + client[:30], false},
	} {
		if err := judge(strings.NewReader(test.stream), io.Discard); (err == nil) != test.passes {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
