package securitygroup

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
)

const blue, green = "blue", "green"

// world has two tenants with equal subnets, whose ids are those of the tenants.
type world struct {
	*testing.T
	db *store.DB
}

func newWorld(t *testing.T) world {
	db := looptest.Open(t)
	w := world{t, db}
	add(w, state.Nodes, cluster.Node{ID: "new", Features: cluster.Features()})
	add(w, state.Nodes, cluster.Node{ID: "old"})
	for n, tenant := range []string{blue, green} {
		add(w, state.Tenants, cluster.Tenant{ID: tenant, Name: tenant, SubnetBits: 24, Quota: cluster.NoQuota()})
		add(w, state.Usages, state.UsageRow{Tenant: tenant})
		add(w, state.Subnets, cluster.Subnet{ID: tenant, Tenant: tenant, Prefix: netip.MustParsePrefix("172.16.0.0/24"), CNCI: "cnci-" + tenant})
		add(w, state.Instances.Table, cluster.Instance{
			ID: "cnci-" + tenant, Tenant: tenant, Kind: cluster.KindCNCI, Node: "new", Underlay: netip.AddrFrom4([4]byte{198, 51, 100, byte(n + 1)}),
		})
	}
	return w
}

func (w world) try(change func(store.Tx) error) error {
	_, err := w.db.Update(w.Context(), change)
	return err
}

func add[T any](w world, table *store.Table[T], row T) {
	w.Helper()
	require.NoError(w, w.try(func(tx store.Tx) error { return table.Put(tx, row) }))
}

// put takes the rules as JSON with single quotes.
func (w world) put(tenant, name, rules string) (change Change) {
	w.Helper()
	g := cluster.SecurityGroup{Name: name, Tenant: tenant}
	require.NoError(w, json.Unmarshal([]byte("{"+strings.ReplaceAll(rules, "'", `"`)+"}"), &g))
	require.NoError(w, w.try(func(tx store.Tx) (err error) {
		change, err = Put(tx, g)
		return err
	}))
	return change
}

func (w world) with(name string, change func(store.Tx, cluster.SecurityGroup) error) error {
	return w.try(func(tx store.Tx) error {
		g, err := state.SecurityGroups.Find(tx, blue, name)
		if err != nil {
			return err
		}
		return change(tx, g)
	})
}

func in(groups ...string) cluster.WorkloadSpec {
	return cluster.WorkloadSpec{Options: cluster.Options{SecurityGroups: groups}}
}

func (w world) instance(i cluster.Instance) cluster.Instance {
	i.ID, i.Tenant = uuid.NewString(), cmp.Or(i.Tenant, blue)
	i.Subnet, i.Node = cmp.Or(i.Subnet, i.Tenant), cmp.Or(i.Node, "new")
	add(w, state.Instances.Table, i)
	return i
}

func (w world) refused(err, class error, text string) {
	w.Helper()
	if !errors.Is(err, class) || !strings.Contains(err.Error(), text) {
		w.Errorf("got %v, want %v with %q", err, class, text)
	}
}

func TestPutReportsWhatDiffers(t *testing.T) {
	w := newWorld(t)
	const rules = "'inbound':[{'from':'app','port':5432}]"
	first := w.put(blue, "db", rules)
	if again := w.put(blue, "db", rules); !first.Created() || again.Created() || again.Fields != nil || !again.New.Changed.Equal(first.New.Changed) {
		t.Errorf("the first put gave %+v, and the second %+v", first, again)
	}
	if !w.put(green, "db", "").Created() {
		t.Error("another tenant's group was changed")
	}
	change := w.put(blue, "db", "'inbound':[{'from':'app','port':5433}],'outbound':'none'")
	if got := fmt.Sprint(change.Fields, change.Rules()); got != "[inbound outbound] [-from app tcp/5432 +from app tcp/5433 +outbound: none]" || change.New.ID != first.New.ID {
		t.Errorf("got %s for %+v", got, change)
	}
}

func TestGroupInUseIsNotDeleted(t *testing.T) {
	revision := cluster.Revision{Recipe: cluster.Recipe{Spec: in("db")}}
	for title, use := range map[string]func(w world, tenant string){
		"instance vm": func(w world, tenant string) {
			w.instance(cluster.Instance{Name: "vm", Tenant: tenant, Spec: in("db"), Desired: cluster.WantDeleted})
		},
		"instance many-5 and 2 more": func(w world, tenant string) {
			segment := cluster.BatchSegment{Prefix: netip.MustParsePrefix("172.16.0.0/24"), Range: cluster.AddressRange{First: 2, Last: 8}}
			template := cluster.Instance{Name: "many", Tenant: tenant, Spec: in("db")}
			add(w, state.Batches, cluster.Batch{ID: tenant, Count: 7, Template: template, Segments: []cluster.BatchSegment{segment}})
		},
		"workload w": func(w world, tenant string) {
			add(w, state.Workloads.Table, cluster.Workload{ID: tenant, Name: "w", Tenant: tenant, Spec: in("db")})
		},
		"service s": func(w world, tenant string) {
			add(w, state.Services.Table, cluster.Service{ID: tenant, Name: "s", Tenant: tenant, Current: revision})
		},
		"service s may roll back to": func(w world, tenant string) {
			rollout := cluster.Rollout{State: cluster.RolloutUpdating}
			add(w, state.Services.Table, cluster.Service{ID: tenant, Name: "s", Tenant: tenant, Previous: &revision, Rollout: rollout})
		},
		"job j": func(w world, tenant string) {
			add(w, state.Jobs.Table, cluster.Job{ID: tenant, Name: "j", Tenant: tenant, Recipe: revision.Recipe})
		},
		"a rule of security group app": func(w world, tenant string) { w.put(tenant, "app", "'outbound':[{'to':'db'}]") },
	} {
		w := newWorld(t)
		w.put(blue, "db", "")
		use(w, green)
		require.NoError(t, w.with("db", Delete))
		w.put(blue, "db", "")
		use(w, blue)
		w.refused(w.with("db", Delete), cluster.ErrConflict, title+";")
	}
}

func TestGroupsThatNameEachOtherCanBeDeleted(t *testing.T) {
	w := newWorld(t)
	var groups []cluster.SecurityGroup
	for _, pair := range []string{"a a", "b c", "c d", "d b", "e a"} {
		groups = append(groups, w.put(blue, pair[:1], "'inbound':[{'from':'"+pair[2:]+"'}]").New)
	}
	member := w.instance(cluster.Instance{Name: "vm", Spec: in("d")})
	w.refused(w.with("b", Delete), cluster.ErrConflict, "a rule of security group d")

	member.Service = "leaving"
	add(w, state.Instances.Table, member)
	var order []cluster.SecurityGroup
	discard := errors.New("discard")
	w.refused(w.try(func(tx store.Tx) (err error) {
		order, _, err = Prune(tx, groups)
		return cmp.Or(err, discard)
	}), discard, "")
	require.NoError(t, w.try(func(tx store.Tx) error { return state.Instances.Delete(tx, member.ID) }))
	for _, g := range order {
		require.NoError(t, w.with(g.Name, Delete))
	}
	if left := groupsOf(w.db.Latest(), blue); len(left) > 0 {
		t.Errorf("%d groups are left", len(left))
	}
}

func TestPruneLeavesTheGroupsOfInternalNetworks(t *testing.T) {
	w := newWorld(t)
	groups := []cluster.SecurityGroup{w.put(blue, "shop--internal-back", "'project':'shop'").New, w.put(blue, "own", "'project':'shop'").New}
	require.NoError(t, w.try(func(tx store.Tx) error {
		_, _, err := Prune(tx, groups)
		return err
	}))
	if left := groupsOf(w.db.Latest(), blue); len(left) != 1 || left["shop--internal-back"].ID == "" {
		t.Errorf("these are left: %v", left)
	}
}

func TestAttachAndDetach(t *testing.T) {
	w := newWorld(t)
	g := w.put(blue, "db", "").New
	run := func(change func(store.Tx, cluster.SecurityGroup, string) (cluster.Instance, error), ref string) error {
		return w.with("db", func(tx store.Tx, g cluster.SecurityGroup) error {
			_, err := change(tx, g, ref)
			return err
		})
	}
	vm := w.instance(cluster.Instance{Name: "vm", Spec: in("other")})
	require.NoError(t, errors.Join(run(Attach, "vm"), run(Attach, vm.ID)))
	if r := w.db.Latest(); CountMembers(r, g) != 1 || !slices.Equal(state.Instances.Peek(r, vm.ID).Spec.SecurityGroups, []string{"other", "db"}) {
		t.Errorf("the members are %q", MemberNames(r, g, 5))
	}
	require.NoError(t, errors.Join(run(Detach, "vm"), run(Detach, "vm")))
	if got := state.Instances.Peek(w.db.Latest(), vm.ID).Spec.SecurityGroups; !slices.Equal(got, []string{"other"}) {
		t.Errorf("the groups are %q", got)
	}

	w.refused(run(Attach, w.instance(cluster.Instance{Name: "theirs", Tenant: green}).ID), cluster.ErrNotFound, "instance")
	w.refused(run(Detach, w.instance(cluster.Instance{Service: "s", Spec: in("db")}).ID), cluster.ErrConflict, "belongs to service")
	for text, i := range map[string]cluster.Instance{
		"belongs to service":        {Service: "s"},
		"belongs to job":            {Job: "j"},
		"is replacing it":           {Replacement: "next"},
		"which is the limit":        {Spec: in(strings.Split("a b c d e f g h", " ")...)},
		"its node does not support": {Node: "old"},
	} {
		w.refused(run(Attach, w.instance(i).ID), cluster.ErrConflict, text)
	}
	add(w, state.Instances.Table, cluster.Instance{ID: "cnci-blue", Tenant: blue, Kind: cluster.KindCNCI, Node: "old"})
	w.refused(run(Attach, "vm"), cluster.ErrConflict, "CNCI does not support")
}

func TestWarnings(t *testing.T) {
	ports := []cluster.PortSpec{{Port: 80, Last: 82}}
	for _, test := range []struct {
		rules string
		spec  cluster.WorkloadSpec
		want  string
	}{
		{"'inbound':[{'from':'g'},{'from':'0.0.0.0/0'},{'from':'172.20.0.0/16'}]", cluster.WorkloadSpec{Ports: ports}, ""},
		{"'outbound':'none'", cluster.WorkloadSpec{Ports: ports}, ""},
		{"'inbound':'none'", cluster.WorkloadSpec{Kind: cluster.KindVM}, ""},
		{"'inbound':[{'from':'theirs'}]", cluster.WorkloadSpec{}, "group theirs, which does not exist"},
		{"'outbound':[{'to':'172.16.0.5'}]", cluster.WorkloadSpec{}, "name their group, or write subnet"},
		{"'inbound':[{'from':'subnet'},{'from':'any','port':'80-81'}]", cluster.WorkloadSpec{Ports: ports}, "add {from: outside, port: 82}"},
		{"'inbound':[{'from':'any','protocol':'udp'}]", cluster.WorkloadSpec{Kind: cluster.KindVM, SSHKeys: []string{"k"}}, "SSH on port 22/tcp"},
	} {
		w := newWorld(t)
		w.put(green, "theirs", "")
		w.put(blue, "g", test.rules)
		test.spec.SecurityGroups = []string{"g"}
		add(w, state.Workloads.Table, cluster.Workload{ID: "w", Name: "w", Tenant: blue, Spec: test.spec})
		got := Warnings(w.db.Latest(), blue, []string{"g"}, nil)
		if len(got) != min(len(test.want), 1) || !strings.Contains(strings.Join(got, ""), test.want) {
			t.Errorf("%s: got %q, want %q", test.rules, got, test.want)
		}
	}
}

func TestExplain(t *testing.T) {
	w := newWorld(t)
	w.put(blue, "app", "'outbound':[{'to':'db','port':5432},{'to':'outside','port':443}]")
	w.put(blue, "db", "'inbound':[{'from':'app','port':5432},{'from':'192.0.2.0/24','port':5432}],'outbound':'none'")
	w.put(green, "db", "'inbound':[{'from':'any'}]")
	address := []netip.Addr{netip.MustParseAddr("172.16.0.2")}
	w.instance(cluster.Instance{Name: "theirs", Tenant: green, Addresses: address})
	published := in("db")
	published.Ports = []cluster.PortSpec{{Port: 5432, Published: 15432, Protocol: cluster.TCP, Address: cluster.AtCNCI}}
	db := w.instance(cluster.Instance{Name: "db", Spec: published, Addresses: address})
	w.instance(cluster.Instance{Name: "plain"})
	w.instance(cluster.Instance{Name: "far", Subnet: "second"})
	add(w, state.ExternalIPs.Table, cluster.ExternalIP{Address: netip.MustParseAddr("203.0.113.7"), Tenant: blue, Instance: db.ID, Subnet: blue})
	service := func(name string, spec cluster.WorkloadSpec, aliases ...string) {
		add(w, state.Services.Table, cluster.Service{
			ID: name, Name: name, Tenant: blue, Subnet: blue,
			Spec: cluster.ServiceSpec{Project: "shop", Aliases: aliases}, Current: cluster.Revision{Recipe: cluster.Recipe{Spec: spec}},
		})
	}
	for id, address := range map[string]string{"worker": "198.51.100.11", "ingress": "198.51.100.12", "shared": "198.51.100.2"} {
		add(w, state.Nodes, cluster.Node{ID: id, Addresses: []netip.Addr{netip.MustParseAddr(address)}})
	}
	add(w, state.Ingress, cluster.Ingress{Nodes: []string{"ingress"}})
	w.put(blue, "shop--internal-back", "'project':'shop','inbound':'none'")
	w.instance(cluster.Instance{Name: "inner", Spec: in("shop--internal-back")})
	service("web", in("app"))
	service("idle", in("db"), "postgres")
	for n, spec := range []cluster.WorkloadSpec{in("app"), in("app"), in()} {
		w.instance(cluster.Instance{Name: fmt.Sprint("web-", n+1), Service: "web", Spec: spec})
	}
	for question, want := range map[string]string{
		"web-1 db tcp 5432":                `true security group app of web-1 has the rule "to db tcp/5432"; security group db of db has the rule "from app tcp/5432"`,
		"web-1 172.16.0.2 udp 5432":        "add {to: db, protocol: udp, port: 5432}; security group db of db has no inbound rule for it: add {from: app, protocol",
		"web db tcp 5432":                  `"from app tcp/5432" web-3 db false security group db of db has no inbound rule for it: add {from: subnet, port: 5432}`,
		"web-1 postgres tcp 5432":          "web-1 idle true",
		"db plain icmp ":                   "false security group db of db has no outbound rule for it: add {to: subnet, protocol: icmp}",
		"plain web-1 tcp 80":               "true no security group restricts the outbound connections of plain",
		"db db tcp 1":                      "true security groups do not apply within an instance",
		"plain far tcp 80":                 "false plain and far are in different subnets",
		"web-1 2001:db8::1 tcp 80":         `add {to: "2001:db8::1", port: 80}`,
		"web-1 198.51.100.11 tcp 443":      "false 198.51.100.11 belongs to a node",
		"plain 198.51.100.12 tcp 7000":     "false 198.51.100.12 belongs to a node",
		"web-1 198.51.100.12 tcp 443":      "web-1 198.51.100.12 true",
		"plain 198.51.100.2 tcp 7000":      "true no security group restricts the outbound connections of plain; no rule opens the nodes' own network",
		"plain inner tcp 80":               "change `networks` in its Compose file, or add {from: subnet, port: 80} to a security group of your own",
		"192.0.2.9 db tcp 5432":            "it also needs a published port",
		"192.0.2.9 198.51.100.1 tcp 15432": "192.0.2.9 db true",
		"198.18.0.1 203.0.113.7 tcp 5432":  "add {from: 198.18.0.1, port: 5432}",
		"192.0.2.9 198.51.100.2 tcp 15432": "both ends are outside",
		"web-1 theirs tcp 80":              `no instance or service is named "theirs"`,
		"web-1 172.16.0.99 tcp 80":         "no instance or service has it",
		"web-1 db tcp 0":                   "from 1 to 65535",
		"web-1 db sctp 1":                  "use tcp, udp or icmp",
	} {
		words := strings.Split(question, " ")
		answers, err := Explain(w.db.Latest(), blue, Question{words[0], words[1], cluster.Protocol(words[2]), words[3]})
		got := fmt.Sprint(err)
		for _, a := range answers {
			got += fmt.Sprintf(" %s %s %t %s", a.From, a.To, a.Allowed, a.Reason)
		}
		if !strings.Contains(got, want) || strings.Contains(got, "web-2") {
			t.Errorf("%s:\n got %s\nwant %s", question, got, want)
		}
	}
}
