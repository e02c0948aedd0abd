package web_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/ciaocloud/ciao/cluster/web/webtest"
)

func TestChannelForms(t *testing.T) {
	t.Parallel()
	c := webtest.New(t)
	d := database{c.AsOperator(), c, t}
	var accepts atomic.Bool
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if !accepts.Load() {
			http.Error(w, "<b>go away</b>", http.StatusForbidden)
		}
	}))
	defer receiver.Close()
	form, address := d.follow(d.Get("/channels"), "Add channel"), receiver.URL+"/hunter2"
	refused := d.press(form, "Add channel", "name", "team", "type", "mail", "address", address, "password", "hunter2").Expect(t, 422, "smtp://", `value="team"`)
	created := d.press(form, "Add channel", "name", "team", "type", "webhook", "address", address, "errors_only", "on").Expect(t, 200, "shown only once", "whsec_")
	detail := d.follow(created, "I have stored it").Expect(t, 200, "errors of the whole cluster")
	failed := d.press(detail, "Send a test").Expect(t, 422, "403 Forbidden", "&lt;b&gt;go away")
	edit := d.follow(detail, "Edit")
	d.press(edit, "Save", "errors_only", "").Expect(t, 200, "was saved", "errors and warnings")
	accepts.Store(true)
	d.press(detail, "Send a test").Expect(t, 200, "got the test", "200 OK")
	if all := refused.HTML + detail.HTML + failed.HTML + edit.HTML; strings.Contains(all+created.HTML, "hunter2") || strings.Contains(all, "whsec_") {
		t.Error("a page repeats a secret")
	}
}
