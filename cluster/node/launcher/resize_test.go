package launcher_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/driver/simulate"
	"github.com/ciaocloud/ciao/ssntp"
)

// unanswering is a driver that can lose its answer to a resize.
type unanswering struct {
	*simulate.Driver
	loses atomic.Bool
}

func (d *unanswering) Resize(ctx context.Context, id string, to cluster.Requirements) error {
	if err := d.Driver.Resize(ctx, id, to); err != nil || !d.loses.Swap(false) {
		return err
	}
	return cluster.ErrUnavailable
}

func TestResizeHoldsTheRoomThatMayBeInUse(t *testing.T) {
	for _, kind := range []cluster.Kind{cluster.KindContainer, cluster.KindVM} {
		t.Run(string(kind), func(t *testing.T) {
			d := &unanswering{Driver: simulate.New(simulate.NewEngine(simulate.Config{Kind: kind}))}
			n, streams := newWorld(t).streaming(d)
			s := newStart(1)
			s.Kind, s.Spec.Kind, s.Spec.Requirements.MemoryMiB = kind, kind, 2000
			resize := func(from, to int64) (task.Result, error) {
				request := task.Resize{Instance: s.Instance, Generation: 1, From: s.Spec.Requirements.Size(), To: s.Spec.Requirements.Size()}
				request.From.MemoryMiB, request.To.MemoryMiB = from, to
				id := uuid.NewString()
				n.send(ssntp.OpenStream, n.id.String(), payload.OpenStream{Stream: id, Secret: "secret", Controller: "controller:8889", Task: true})
				return task.Call(t.Context(), <-streams.user(id), task.Request{Resize: &request}, nil)
			}
			holds := func(container, vm int64) {
				t.Helper()
				want := map[cluster.Kind]int64{cluster.KindContainer: container, cluster.KindVM: vm}[kind]
				n.stop()
				n.run() // its inventory follows from the record alone
				if got := n.state(s.Instance).Resources.MemoryMiB; got != want {
					t.Fatalf("it holds %d MiB, want %d", got, want)
				}
			}
			if _, err := resize(2000, 4000); !errors.Is(err, cluster.ErrNotFound) {
				t.Fatalf("before its start: %v", err)
			}
			n.send(ssntp.Start, n.id.String(), s)
			n.becomes(s.Instance, cluster.Active)
			if result, err := resize(2000, 9000); err != nil || !strings.Contains(result.Refusal, "at most 8192 MiB") {
				t.Fatalf("more than the node has: %+v, %v", result, err)
			}
			holds(2000, 2000)
			for _, step := range []struct{ from, to, meanwhile, container, vm int64 }{{2000, 4000, 4000, 4000, 4000}, {4000, 1000, 4000, 1000, 2000}} {
				d.loses.Store(true)
				if _, err := resize(step.from, step.to); !errors.Is(err, cluster.ErrUnavailable) {
					t.Fatalf("without an answer: %v", err)
				}
				holds(step.meanwhile, step.meanwhile)
				if result, err := resize(step.from, step.to); err != nil || result.Refusal != "" || kind == cluster.KindVM && result.Running.MemoryMiB != 2000 {
					t.Fatalf("repeated: %+v, %v", result, err)
				}
				holds(step.container, step.vm)
			}
			n.send(ssntp.Stop, n.id.String(), payload.Stop{Instance: s.Instance, Generation: 1})
			n.becomes(s.Instance, cluster.Stopped)
			holds(1000, 1000)
		})
	}
}
