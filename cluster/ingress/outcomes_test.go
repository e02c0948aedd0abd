package ingress

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster/ingress/routing"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestOutcomes(t *testing.T) {
	for name, c := range map[string]struct {
		every       int // seconds between requests, which end after ten minutes
		status      func(second int) int
		from, until int // seconds in which the route is failing
	}{
		"all fail for a while":   {1, func(s int) int { return pick(s >= 60 && s < 120, 502, 200) }, 80, 130},
		"a third fails":          {1, func(s int) int { return pick(s%3 == 0 && s < 120, 500, 200) }, 30, 130},
		"few requests":           {30, func(int) int { return 503 }, 100, 690},
		"a short outage":         {1, func(s int) int { return pick(s >= 61 && s < 79, 502, 200) }, 0, 0},
		"an instance that hangs": {2, func(s int) int { return pick(s < 60, statusClientGone, 200) }, 20, 70},
		"long polls":             {1, func(s int) int { return pick(s%5 == 0, 200, statusClientGone) }, 0, 0},
		"a few errors":           {1, func(s int) int { return pick(s%30 == 0, 500, 200) }, 0, 0},
		"a scanner":              {1, func(s int) int { return pick(s%2 == 0, 404, 501) }, 0, 0},
	} {
		var o outcomes
		var from, until int
		for second := range 1000 {
			now := time.Unix(int64(second), 0)
			if second < 600 && second%c.every == 0 {
				o.add(now, "web-1", c.status(second), "")
			}
			if o.verdict(now).Status != 0 {
				from, until = pick(from == 0, second, from), second+1
			}
		}
		if from != c.from || until != c.until {
			t.Errorf("%s: it is failing from %d s to %d s, want %d s to %d s", name, from, until, c.from, c.until)
		}
	}
}

func TestOneOfThreeInstancesHangs(t *testing.T) {
	var o outcomes
	for second := range 50 {
		o.add(time.Unix(int64(second), 0), fmt.Sprint("web-", second%3), pick(second%3 == 2, statusClientGone, 200), "")
	}
	if got := o.verdict(time.Unix(50, 0)); !strings.Contains(got.Problem, "web-2") || got.Most {
		t.Errorf("the verdict is %+v", got)
	}
}

func TestImpatientClientsOfAClosedPortCount(t *testing.T) {
	r := newRig(t)
	r.blue(routing.Route{}, r.absent("web-1"))
	impatient := r.client(1)
	impatient.Timeout = 300 * time.Millisecond
	require.Eventually(t, "the request counts as failed", func() bool {
		<-get(impatient, "https://blue.example.org/")
		o := r.Proxy.table.Load().outcomes["blue.example.org"]
		o.mu.Lock()
		defer o.mu.Unlock()
		return o.window.failed > 0 && o.latest.Status == http.StatusServiceUnavailable
	})
}

func TestUnfinishedResponsesCount(t *testing.T) {
	for name, c := range map[string]struct {
		length       string
		dies, failed bool
	}{
		"a page that stalls":     {length: "100", failed: true},
		"a page that is cut off": {dies: true, failed: true},
		"an idle event stream":   {},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			r.blue(routing.Route{}, r.instance("web-1", func(w http.ResponseWriter, request *http.Request) {
				if c.length != "" {
					w.Header().Set("Content-Length", c.length)
				}
				io.WriteString(w, "the beginning")
				if http.NewResponseController(w).Flush(); !c.dies {
					<-request.Context().Done()
				}
				panic(http.ErrAbortHandler)
			}))
			impatient := r.client(1)
			impatient.Timeout = impatience * 3 / 2
			require.Eventually(t, "the request is counted", func() bool {
				<-get(impatient, "https://blue.example.org/")
				o := r.Proxy.table.Load().outcomes["blue.example.org"]
				o.mu.Lock()
				defer o.mu.Unlock()
				return pick(c.failed, o.window.failed, o.window.answered) > 0
			})
		})
	}
}

func pick(condition bool, yes, no int) int {
	if condition {
		return yes
	}
	return no
}
