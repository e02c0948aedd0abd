package route

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

func TestRequestsOfAllNodesAreMerged(t *testing.T) {
	record := func(second int, path string) string {
		return fmt.Sprintf(`{"time":"2030-01-01T00:00:0%dZ","path":"%s"}`+"\n", second, path)
	}
	answers := map[string]string{
		"first":   record(1, "/dropped") + record(4, `/\u001b[2J\u202e\n`),
		"second":  record(2, "/2") + record(5, "/"+strings.Repeat("x", 2000)),
		"garbled": record(3, "/3") + "{\n",
		"verbose": strings.Repeat(record(9, "/9"), 1000),
		"failing": "",
	}
	db := looptest.Open(t)
	looptest.Write(t, db, func(tx store.Tx) error {
		return errors.Join(
			state.Ingress.Put(tx, cluster.Ingress{Nodes: []string{"first", "second", "garbled", "verbose", "failing", "id"}}),
			state.Nodes.Put(tx, cluster.Node{ID: "id", Hostname: "absent", State: cluster.NodeMissing}))
	})
	var asked sync.WaitGroup
	asked.Add(len(answers))
	source := func(_ context.Context, node string, _ cluster.Service, _ int, w io.Writer) error {
		asked.Done()
		asked.Wait() // so they must be asked in parallel
		if node == "failing" {
			return cluster.ErrTimeout
		}
		_, err := io.WriteString(w, answers[node])
		return err
	}

	records, missing := Requests(t.Context(), db.Latest(), source, cluster.Service{}, 4)
	var paths []string
	for _, r := range records {
		paths = append(paths, r.Path)
	}
	if want := []string{"/2", "/3", "/\ufffd[2J\ufffd\ufffd", "/" + strings.Repeat("x", 1023) + "…"}; !slices.Equal(paths, want) {
		t.Errorf("got %q, want %q", paths, want)
	}
	if want := []string{"absent", "failing", "garbled", "verbose"}; !slices.Equal(missing, want) {
		t.Errorf("missing are %q, want %q", missing, want)
	}
}
