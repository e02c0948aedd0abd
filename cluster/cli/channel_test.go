package cli_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

func TestChannelCommands(t *testing.T) {
	a := apiservertest.New(t)
	become(t, a)
	var accepts atomic.Bool
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !accepts.Load() {
			http.Error(w, "no hook at "+r.URL.Path, http.StatusNotFound)
		}
	}))
	defer receiver.Close()
	printed, input := "", " <<EOF\n"+receiver.URL+"/hunter2\nEOF\n"
	expect := func(line string, code int, want string) {
		t.Helper()
		s := script(t, line)
		if printed += s.out + s.err; s.code != code || !strings.Contains(s.out+s.err, want) {
			t.Fatalf("%s: %+v", line, s)
		}
	}
	expect("create channel team webhook"+input, 5, "only an operator")
	expect("create channel team slack --address-file "+receiver.URL+"/hunter2\n", 2, "takes a file")
	expect("create channel team slack "+receiver.URL+"/hunter2\n", 2, "may be secret")
	expect("create channel team webhook --admin"+input, 0, "whsec_")
	expect("show channel team\n", 3, "not found")
	expect("test channel team --admin\n", 1, "404 Not Found: no hook at [hidden]")
	expect("status --admin\n", 11, "its messages are not delivered")
	metrics, _ := io.ReadAll(a.Get(a.Operator(), "/metrics").Body)
	if want := `ciao_controller_status_entries{cause="undelivered",kind="channel",severity="warning",tenant=""} 1`; !strings.Contains(string(metrics), want) {
		t.Errorf("the metrics lack %s", want)
	}
	accepts.Store(true)
	expect("test channel team --admin\n", 0, "200 OK")
	expect("update channel team --admin --errors-only\n", 0, "errors of the whole cluster")
	expect("list channels --admin\n", 0, "ready")
	a.Until("the audit log has the commands", func() bool {
		return strings.Contains(works(t, "list", "audit", "--admin", "-o", "json"), "update-channel")
	})
	for _, what := range []string{"channels", "events", "audit"} {
		printed += works(t, "list", what, "--admin", "-o", "json")
	}
	if printed += rowLines(t, backUp(t)); strings.Contains(printed, "hunter2") || strings.Contains(printed, receiver.URL) || strings.Count(printed, "whsec_") != 1 {
		t.Errorf("a secret is in the output or in the backup:\n%s", printed)
	}
	expect("delete channel team --admin\n", 0, "")
}
