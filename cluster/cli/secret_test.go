package cli_test

import (
	"encoding/base64"
	"regexp"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

func TestSecretCommands(t *testing.T) {
	parallel(t)
	a := apiservertest.NewCluster(t)
	become(t, a)
	const value = "hunter2-hunter2\x00\xff"
	version := func(want string) {
		t.Helper()
		if got := works(t, "show", "secret", "db", "-f", "{{.version}}"); got != want+"\n" {
			t.Errorf("the version is %q, want %s", got, want)
		}
	}
	name := file(t, value)
	printed := works(t, "create", "secret", "db", "--file", name, "-o", "json")
	works(t, "update", "secret", "db", "-f", name)
	version("1")
	if s := script(t, "update secret db --stdin <<EOF\nhunter2\nEOF\n"); s.code != 0 || !strings.Contains(s.err, "ends with a newline") {
		t.Errorf("a here-document gave %+v", s)
	}
	version("2")
	refuses(t, 4, []string{"create", "secret", "db", "--file", name}, "ciao update secret db")
	refuses(t, 3, []string{"update", "secret", "dbb", "--file", name}, "did you mean db")
	refuses(t, 2, []string{"update", "secret", "db"}, "--file FILE or --stdin")
	refuses(t, 2, []string{"update", "secret", "db", "--stdin"}, "is empty")
	refuses(t, 2, []string{"update", "secret", "db", "--file", file(t, strings.Repeat(value, 4000))}, "64 KiB")
	works(t, "update", "secret", "db", "--file", name)
	version("3")

	works(t, "create", "workload", file(t, "{name: reader, kind: container, image: busybox, secrets: [db]}"))
	works(t, "create", "instance", "reader", "--name", "reader", "--wait")
	refuses(t, 4, []string{"delete", "secret", "db"}, "instance reader uses it")

	a.Until("the audit log has the commands", func() bool { return strings.Contains(works(t, "list", "audit", "-o", "json"), "delete-secret") })
	for _, what := range []string{"secrets", "instances", "events", "audit"} {
		printed += works(t, "list", what, "-o", "json")
	}
	rows := rowLines(t, backUp(t))
	if !strings.Contains(rows, `"sealed"`) {
		t.Fatal("the backup lacks the secret")
	}
	all := printed + rows
	for _, word := range regexp.MustCompile(`[A-Za-z0-9+/]{8,}`).FindAllString(all, -1) {
		decoded, _ := base64.RawStdEncoding.DecodeString(word)
		all += string(decoded)
	}
	if strings.Contains(all, "hunter2") {
		t.Errorf("the value is in a list or in the backup:\n%s%s", printed, rows)
	}
}
