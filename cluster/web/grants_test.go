package web_test

import (
	"net/http"
	"testing"

	"github.com/ciaocloud/ciao/cluster/web/webtest"
)

func TestGrantForms(t *testing.T) {
	t.Parallel()
	u := webtest.New(t).AsOperator()
	form := []string{"name", "photos", "access", "writable", "node", "simulated", "source"}
	u.Post("/t/blue/new/grant", append(form, "/etc")...).Expect(t, http.StatusUnprocessableEntity, "system directory", `value="simulated" checked`)
	u.Post("/t/blue/new/grant", append(form, "/mnt/photos/")...).Expect(t, http.StatusOK, "was created", "writable", "nosuid")
	u.Post("/t/blue/grants/photos/edit", "remove", "simulated").Expect(t, http.StatusConflict, "no node left")
	u.Post("/t/blue/grants/photos/edit", "node", "simulated").Expect(t, http.StatusOK, "was saved")
}
