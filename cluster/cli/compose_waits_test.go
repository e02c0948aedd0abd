package cli_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/node/driver/simulate"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func TestComposeRenewPullsBeforeItDeletes(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	const text = `services: {db: {image: "db:1", volumes: [/data]}}`
	enterProject(t, "shop", text)
	says(t, 0, "compose up")
	before := works(t, "list", "volumes", "-f", "{{.id}} {{.instance}}")
	rewrite(t, text, "db:1", simulate.AbsentImage)
	if said := ciao(t, "compose", "up", "-V"); said.code == 0 || !strings.Contains(said.err, "nothing was changed: pull the image of db") {
		t.Errorf("with an image that does not exist: %+v", said)
	}
	if after := works(t, "list", "volumes", "-f", "{{.id}} {{.instance}}"); after != before {
		t.Errorf("the volumes were %q, and are %q", before, after)
	}
	rewrite(t, text, "db:1", "db:2")
	says(t, 0, "compose up -V", `db +recreated`)
}

// interruptAt interrupts a command once its output contains the given text.
type interruptAt struct {
	text      string
	interrupt context.CancelFunc
}

func (i interruptAt) Write(data []byte) (int, error) {
	if strings.Contains(string(data), i.text) {
		i.interrupt()
	}
	return len(data), nil
}

func TestComposeSaysThatItWaitsForANode(t *testing.T) {
	parallel(t)
	a := apiservertest.NewCluster(t)
	become(t, a)
	enterProject(t, "shop", `services: {db: {image: db, x-ciao: {on_lost: wait}}}`)
	says(t, 0, "compose up")
	gone := cluster.Node{ID: "0b5c1f0e-7a52-4c52-9d5e-6f2f3c1d8a11", Hostname: "gone", State: cluster.NodeMissing}
	id := strings.TrimSpace(works(t, "show", "instance", "shop-db-1", "-f", "{{.id}}"))
	for _, command := range []string{"stop", "down"} {
		a.Change(func(tx store.Tx) error {
			i, err := state.Instances.Get(tx, id)
			i.Node, i.State = gone.ID, cluster.Missing
			return errors.Join(err, state.Nodes.Put(tx, gone), state.Instances.Put(tx, i))
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		log := interruptAt{"waiting for the node of shop-db-1", cancel}
		execute(ctx, t, []string{"compose", command}, terminal.Streams{In: strings.NewReader(""), Out: io.Discard, Err: log})
		if !errors.Is(ctx.Err(), context.Canceled) {
			t.Errorf("compose %s has not named the node", command)
		}
		cancel()
	}
}
