package nouns_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
)

// An operator's client may act for a tenant, whose watch lacks the reports of nodes.
func TestEnableIngressSeesALateVerdict(t *testing.T) {
	for _, tenant := range []string{"", apiservertest.Blue} {
		a := apiservertest.NewStill(t)
		a.Change(func(tx store.Tx) error {
			return state.Nodes.Put(tx, cluster.Node{ID: "first", Hostname: "first", State: cluster.NodeReady, Features: cluster.Features()})
		})
		c, result := a.Client(a.Operator()).ForTenant(tenant), make(chan error)
		go func() {
			_, err := nouns.EnableIngress(t.Context(), c, api.UpdateIngress{Nodes: &[]string{"first"}}, func(string) {})
			result <- err
		}()
		a.Until("the ingress is enabled", func() bool {
			ingress, _ := c.Ingress(t.Context())
			return ingress.Enabled
		})
		time.Sleep(300 * time.Millisecond) // lets the watch begin; a slower one passes too
		a.Change(func(tx store.Tx) error {
			return state.IngressNodes.Put(tx, cluster.IngressNode{Node: "first", Problem: "port 443 is in use"})
		})
		if err := <-result; !errors.Is(err, cluster.ErrConflict) || !strings.Contains(err.Error(), "stays disabled") {
			t.Errorf("for tenant %q: %v", tenant, err)
		}
	}
}
