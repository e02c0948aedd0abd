package container

import (
	"bytes"
	"io"
	"net/http"
	"slices"
	"strconv"
	"testing"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/internal/require"
)

// TestNetworksReadFromEngine reads a network that two instances share, as earlier versions made
// them, one whose container is just being created, and a spare one.
func TestNetworksReadFromEngine(t *testing.T) {
	n := newNetworks()
	n.of["making"], n.of["gone"] = "new", "lost"
	n.replace([]string{"shared", "new", "free"}, map[string]string{"a": "shared", "b": "shared"}, map[string]bool{}, 0)
	n.release("a")
	for instance, want := range map[string]string{"b": "shared", "making": "new"} {
		if got, ok := n.take(instance, false); !ok || got != want {
			t.Errorf("%s has %q, %v", instance, got, ok)
		}
	}
	if got, ok := n.take("c", false); !ok || got != "free" {
		t.Errorf("the spare network is %q, %v", got, ok)
	}
	if got, ok := n.take("gone", false); ok {
		t.Errorf("%q was given twice, or is lost", got)
	}
	n.release("b")
	if got, ok := n.take("d", false); !ok || got != "shared" {
		t.Errorf("what both have left is %q, %v", got, ok)
	}
}

// TestSpareNetworks keeps no more than the bound.
func TestSpareNetworks(t *testing.T) {
	n := newNetworks()
	var surplus []string
	for i := range spareNetworks + 2 {
		n.of[strconv.Itoa(i)] = strconv.Itoa(i)
	}
	for i := range spareNetworks + 2 {
		surplus = append(surplus, n.release(strconv.Itoa(i))...)
	}
	if !slices.Equal(surplus, []string{"0", "1"}) {
		t.Errorf("surplus %v", surplus)
	}
}

// TestNetworksInvalidatedWhileRead has somebody doubt what was known while another looks.
func TestNetworksInvalidatedWhileRead(t *testing.T) {
	n := newNetworks()
	n.of["a"] = "lost"
	_, before := n.known()
	n.invalidate("a")
	n.replace([]string{"lost"}, map[string]string{}, map[string]bool{}, before)
	if looked, _ := n.known(); looked {
		t.Error("what was seen before the doubt counts")
	}
	if id, ok := n.take("a", false); ok {
		t.Errorf("%q was given", id)
	}
	_, now := n.known()
	n.replace([]string{"there"}, map[string]string{}, map[string]bool{}, now)
	if id, ok := n.take("a", false); !ok || id != "there" {
		t.Errorf("%q was given, %v", id, ok)
	}
}

// The newest engines refuse the preferred name of a network with 403.
func TestReservedNetworkName(t *testing.T) {
	require.Root(t) // for the lock of the plugins' directory
	c := fakeConnection(t, func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); bytes.Contains(body, []byte(`"container:`)) {
			http.Error(w, "network name is reserved and cannot be created", http.StatusForbidden)
			return
		}
		io.WriteString(w, `{"Id": "plain"}`)
	})
	c.config = Config{Cluster: "test", Node: uuid.NewString()}
	d := &Driver{connection: c}
	if id, err := d.makeNetwork(t.Context(), d.networkNames(false)...); id != "plain" || err != nil {
		t.Errorf("the network is %q, %v", id, err)
	}
}
