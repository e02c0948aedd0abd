package launcher_test

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/node/launcher"
	"github.com/ciaocloud/ciao/ssntp"
)

func TestControllersArePassedOn(t *testing.T) {
	w := newWorld(t)
	n, told := w.node(), make(chan payload.Controllers, 2)
	n.config = func(c *launcher.Config) { c.Controllers = func(body payload.Controllers) { told <- body } }
	n.run()
	want := payload.Controllers{APIs: []string{"a:8889"}, Schedulers: []string{"a:8888"}, Task: "join"}
	w.send(ssntp.Configure, n.id.String(), payload.Configure{}) // it must not withdraw anything
	w.send(ssntp.Configure, n.id.String(), payload.Configure{Controllers: &want})
	select {
	case got := <-told:
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("(-want +got):\n%s", diff)
		}
	case <-time.After(patience):
		t.Error("they were not passed on")
	}
}
