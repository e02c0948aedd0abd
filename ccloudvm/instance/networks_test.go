package instance

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
	"github.com/ciaocloud/ciao/internal/require"
)

// TestNetworkAddresses: whoever is in a network has an address of its own there, and keeps it.
func TestNetworkAddresses(t *testing.T) {
	m := newManager(t.TempDir())
	record := func(name string, networks ...string) *state.Record {
		t.Helper()
		names, err := m.Layout.Names()
		if err != nil {
			t.Fatal(err)
		}
		r := &state.Record{Name: name, Spec: ccloudvm.Spec{VM: ccloudvm.VM{Networks: networks}}}
		if err := errors.Join(m.attach(r, names), os.MkdirAll(m.Layout.Dir(name), 0o700), m.Layout.Save(r)); err != nil {
			t.Fatal(err)
		}
		return r
	}
	a, b := record("a", "lab"), record("B", "lab", "storage")
	a.Spec.VM.Networks = nil // its address is kept for it
	if err := m.Layout.Save(a); err != nil {
		t.Fatal(err)
	}
	c := record("c", "storage", "lab")
	got := map[string]string{}
	for _, r := range []*state.Record{a, b, c} {
		for _, n := range r.Attachments() {
			got[r.Name+" "+n.Name] = fmt.Sprint(n.Address, " ", n.IPv6, " ", n.MAC)
		}
	}
	want := map[string]string{
		"B lab": "10.213.1.3 fd00:10:213:1::3 52:54:0a:d5:01:03", "B storage": "10.213.2.2 fd00:10:213:2::2 52:54:0a:d5:02:02",
		"c storage": "10.213.2.3 fd00:10:213:2::3 52:54:0a:d5:02:03", "c lab": "10.213.1.4 fd00:10:213:1::4 52:54:0a:d5:01:04",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("addresses (-want +got):\n%s", diff)
	}
	for name, want := range map[string]int{"b": 2, "a": 0, "d": 0} {
		if found := m.Layout.Addresses("lab", name); len(found) != want {
			t.Errorf("%s in lab: %v, want %d addresses", name, found, want)
		}
	}

	full := map[netip.Addr]bool{}
	for host := range 256 {
		full[state.NetworkAddress(1, host)] = true
	}
	if _, err := freeAddress("lab", map[string]byte{"lab": 1}, full); !errors.Is(err, ccloudvm.ErrHost) {
		t.Errorf("a full network: %v", err)
	}
}

// TestNetworksOfStoppedInstances: an instance joins and leaves by edit, and a clone has addresses
// of its own.
func TestNetworksOfStoppedInstances(t *testing.T) {
	m := stoppedInstance(t)
	in := func(name string) (list []string) {
		t.Helper()
		i, err := m.Get(t.Context(), name)
		if err != nil {
			t.Fatal(err)
		}
		for _, n := range i.Networks {
			list = append(list, n.Name+" "+n.Address.String())
		}
		return list
	}
	edit := func(networks ...string) {
		t.Helper()
		if _, err := m.Edit(t.Context(), "web", state.Overrides{Networks: networks}, Removal{}); err != nil {
			t.Fatal(err)
		}
	}
	edit("lab", "storage")
	if _, err := m.Clone(t.Context(), "web", CloneOptions{Names: []string{"other"}}); err != nil {
		t.Fatal(err)
	}
	if got := append(in("web"), in("other")...); !cmp.Equal(got, []string{"lab 10.213.1.2", "storage 10.213.2.2", "lab 10.213.1.3", "storage 10.213.2.3"}) {
		t.Errorf("an instance and its clone: %q", got)
	}
	r, err := m.Layout.Load("other")
	if err != nil {
		t.Fatal(err)
	}
	config, err := networkConfig(r)
	if err != nil || !strings.Contains(string(config), r.MAC) || !strings.Contains(string(config), `["10.213.2.3/24", "fd00:10:213:2::3/64"]`) {
		t.Errorf("the clone is told %v\n%s", err, config)
	}
	// as if prune had looked before they came back
	if unused, err := m.forgetNetwork(t.Context(), "lab", []string{"web", "other"}); unused || err != nil || len(in("web")) != 2 {
		t.Errorf("a network in use is forgotten: %v, %v, %q", unused, err, in("web"))
	}
	edit(workload.NoNetwork)
	if got := in("web"); len(got) > 0 {
		t.Errorf("after it left all: %q", got)
	}
	for _, test := range []struct {
		networks []string // of the clone, which is the only one
		want     []string
	}{{[]string{"lab"}, []string{"storage"}}, {[]string{workload.NoNetwork}, []string{"lab"}}, {[]string{workload.NoNetwork}, nil}} {
		if _, err := m.Edit(t.Context(), "other", state.Overrides{Networks: test.networks}, Removal{}); err != nil {
			t.Fatal(err)
		}
		for _, dryRun := range []bool{true, false} {
			if got, err := m.pruneNetworks(t.Context(), []string{"web", "other"}, dryRun); err != nil || !slices.Equal(got, test.want) {
				t.Errorf("with %q in use, prune forgets %q, %v; want %q", test.networks, got, err, test.want)
			}
		}
	}
	for _, wrong := range [][]string{{"Lab"}, {"lab", "lab"}, {"lab", workload.NoNetwork}, strings.Fields("a b c d e f g h i")} {
		if _, err := m.Edit(t.Context(), "web", state.Overrides{Networks: wrong}, Removal{}); !errors.Is(err, ccloudvm.ErrInvalid) || !strings.Contains(err.Error(), "--network") {
			t.Errorf("networks %q: %v", wrong, err)
		}
	}
}

// TestDevelopmentVMNetwork: guests find each other by name and reach each other, the one that
// joined later, too, and whoever carried the frames.
func TestDevelopmentVMNetwork(t *testing.T) {
	require.Slow(t)
	m := testManager(t)
	tinyGuest(t, m, "one", "lab")
	tinyGuest(t, m, "two")
	if _, err := m.Edit(t.Context(), "two", state.Overrides{Networks: []string{"lab"}}, Removal{}); err != nil {
		t.Fatal(err)
	}
	if _, err := m.Stop(t.Context(), "two", time.Minute); err != nil {
		t.Fatal(err)
	}
	if _, err := m.Start(t.Context(), "two", state.Overrides{}, nil); err != nil {
		t.Fatal(err)
	}
	const reach = "until ping -c 1 -W 5 %s > /dev/null; do sleep 0.1; done"
	for _, step := range []struct{ guest, script string }{
		{"one", fmt.Sprintf(reach, "-4 two.lab.internal")},
		{"one", fmt.Sprintf(reach, "-6 two")},
		{"two", fmt.Sprintf(reach, "-4 ONE")},
		{"two", "ip link set eth1 mtu 9000; ip address add 10.213.1.99/24 dev eth1"},
		{"one", "ip link set eth1 mtu 9000; " + fmt.Sprintf(reach, "-s 8000 10.213.1.99")},
	} {
		inside(t, m, step.guest, step.script)
	}
	_, carrier := running(t, m, "one")
	syscall.Kill(carrier, syscall.SIGKILL)
	inside(t, m, "one", fmt.Sprintf(reach, "-4 two"))
}
