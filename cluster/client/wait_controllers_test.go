package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// script answers each list of controllers with its next step, and repeats the last. A nil step is a
// controller that is away.
type script struct {
	steps [][]api.Controller
	node  cluster.NodeState
}

func (s *script) RoundTrip(request *http.Request) (*http.Response, error) {
	var answer any = api.Node{State: s.node}
	if strings.HasSuffix(request.URL.Path, "/controllers") {
		step := s.steps[0]
		if len(s.steps) > 1 {
			s.steps = s.steps[1:]
		}
		if answer = (api.List[api.Controller]{Items: step}); step == nil {
			return nil, errors.New("connection refused")
		}
	}
	data, err := json.Marshal(answer)
	return &http.Response{StatusCode: http.StatusOK, Request: request, Body: io.NopCloser(bytes.NewReader(data))}, err
}

func TestWaitsForControllers(t *testing.T) {
	type steps = [][]api.Controller
	step := func(c api.Controller) []api.Controller {
		c.ID, c.Name = "2", "second"
		return []api.Controller{c}
	}
	long := func(step []api.Controller) steps {
		return slices.Repeat(steps{step}, int(reportAfter/controllerPoll)+1)
	}
	var (
		joining  = step(api.Controller{Role: cluster.ControllerPromoting, Waiting: "joining"})
		learning = step(api.Controller{Role: cluster.ControllerLearner, Waiting: "learning"})
		standby  = step(api.Controller{Role: cluster.ControllerLearner, Waiting: "odd", Standby: true})
		voting   = step(api.Controller{Role: cluster.ControllerVoter, Up: true})
		broken   = step(api.Controller{Role: cluster.ControllerPromoting, Waiting: "its port is taken", Failed: true})
		demoting = step(api.Controller{Role: cluster.ControllerVoter, Waiting: "demoting", Demoting: true})
		erasing  = step(api.Controller{Role: cluster.ControllerRemoved, Waiting: "erasing", Demoting: true})
		gone     = []api.Controller{}
	)
	for name, test := range map[string]struct {
		demote bool
		script script
		class  error
		want   string // the progress, and the error
	}{
		"promoted through a restart": {script: script{steps: slices.Concat(long(joining), steps{nil, joining, learning, voting})}, want: "joining <nil>"},
		"on standby":                 {script: script{steps: append(long(learning), standby)}, want: "learning <nil>"},
		"failed":                     {script: script{steps: steps{joining, broken}}, class: cluster.ErrConflict, want: "its port is taken; repeat"},
		"demoted meanwhile":          {script: script{steps: steps{joining, gone}}, class: cluster.ErrConflict, want: "second was demoted"},
		"stuck":                      {script: script{steps: steps{learning}}, class: cluster.ErrTimeout, want: "continues: learning"},
		"never back":                 {script: script{steps: steps{joining, nil}}, class: cluster.ErrTimeout, want: "unknown: cannot reach"},
		"demoted": {
			demote: true,
			script: script{steps: slices.Concat(long(demoting), long(erasing), steps{gone})},
			want:   "demoting erasing <nil>",
		},
		"demoted while down": {demote: true, script: script{steps{demoting, erasing}, cluster.NodeMissing}, want: "<nil>"},
		"never erased":       {demote: true, script: script{steps: steps{erasing}}, class: cluster.ErrTimeout, want: "continues: erasing"},
		"promoted meanwhile": {demote: true, script: script{steps: steps{demoting, voting}}, class: cluster.ErrConflict, want: "promoted again"},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := &Client{book: bookOf(t, "controller"), http: &http.Client{Transport: &test.script}}
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second+controllerPoll/2)
			defer cancel()
			var said string
			var err error
			if progress := func(c api.Controller) { said += c.Waiting + " " }; test.demote {
				_, err = c.AwaitDemotion(ctx, voting[0], progress)
			} else {
				_, err = c.AwaitPromotion(ctx, joining, progress)
			}
			if said += fmt.Sprint(err); !errors.Is(err, test.class) || !strings.Contains(said, test.want) || strings.Count(said, "joining") > 1 {
				t.Errorf("%s: %s", name, said)
			}
		})
	}
}
