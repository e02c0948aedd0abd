package search

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

func open(t testing.TB) *store.DB {
	db := looptest.Open(t)
	return db
}

func put[T any](t testing.TB, db *store.DB, table *store.Table[T], rows ...T) {
	t.Helper()
	for chunk := range slices.Chunk(rows, 100) {
		looptest.Write(t, db, func(tx store.Tx) (err error) {
			for _, row := range chunk {
				err = errors.Join(err, table.Put(tx, row))
			}
			return err
		})
	}
}

func addresses(texts ...string) (list []netip.Addr) {
	for _, text := range texts {
		list = append(list, netip.MustParseAddr(text))
	}
	return list
}

// batch has count pending instances called stem-1 and so on.
func batch(tenant, stem string, count int) cluster.Batch {
	return cluster.Batch{
		ID: stem, Count: count,
		Template: cluster.Instance{Name: stem, Tenant: tenant, Workload: "w1", State: cluster.Pending, Created: time.Unix(900, 0)},
		Segments: []cluster.BatchSegment{{Prefix: netip.MustParsePrefix("172.17.0.0/16"), Range: cluster.AddressRange{First: 2, Last: 60_000}}},
	}
}

// sample has ids and names of tenants, workloads and nodes in opposite orders.
func sample(t *testing.T) *store.DB {
	db := open(t)
	put(t, db, state.Tenants, cluster.Tenant{ID: "t1", Name: "red"}, cluster.Tenant{ID: "t2", Name: "blue"})
	put(t, db, state.Nodes, cluster.Node{ID: "n1", Hostname: "zeta"}, cluster.Node{ID: "n2", Hostname: "alpha"})
	put(t, db, state.Workloads.Table, cluster.Workload{ID: "w1", Name: "postgres"}, cluster.Workload{ID: "w2", Name: "nginx"})
	put(t, db, state.Instances.Table,
		cluster.Instance{ID: "1db4567a", Name: "web-10", Tenant: "t1", Workload: "w2", Node: "n1", State: cluster.Active, Created: time.Unix(300, 0),
			Addresses: addresses("172.16.0.9", "fd00:db::9"), Labels: map[string]string{"Tier": "Front"}},
		cluster.Instance{ID: "2", Name: "web-2", Tenant: "t1", Workload: "w2", Node: "n2", State: cluster.Stopped, Created: time.Unix(100, 0),
			Addresses: addresses("172.16.0.10")},
		cluster.Instance{ID: "3", Name: "db", Tenant: "t1", Workload: "w1", Node: "n1", State: cluster.Failed, Created: time.Unix(200, 0),
			Addresses: addresses("172.16.0.100")},
		cluster.Instance{ID: "4", Name: "cnci", Tenant: "t1", Kind: cluster.KindCNCI, Node: "n1", State: cluster.Active},
		cluster.Instance{ID: "5", Name: "web-3", Tenant: "t2", Workload: "w2", Node: "n1", State: cluster.Active},
	)
	partly := batch("t1", "job", 2)
	partly.Unfolded = 1
	put(t, db, state.Batches, partly)
	put(t, db, state.ExternalIPs.Table, cluster.ExternalIP{Address: addresses("198.51.100.7")[0], Tenant: "t1", Instance: "2", State: cluster.ExternalMapped})
	return db
}

func names(t *testing.T, r store.Reader, scope string, q Query) (list []string, total int) {
	t.Helper()
	page, total, err := Find(r, scope, q)
	if err != nil {
		t.Fatal(err)
	}
	for _, i := range page {
		list = append(list, i.Name)
	}
	return list, total
}

func TestSearch(t *testing.T) {
	r := sample(t).Latest()
	for search, want := range map[string]string{
		" ":              "db job-2 web-2 web-10",
		"WEB":            "web-2 web-10",
		"db":             "db", // also in an id and an IPv6 address
		"db4567":         "web-10",
		"db::9":          "web-10",
		"tier=front web": "web-10",
		"front db":       "",
		"10tier":         "",
		"gres":           "db job-2",
		"172.16.0.10":    "db web-2",
		"172.17.0.3":     "job-2",
		"51.100.7":       "web-2",
		"zeta":           "",
	} {
		got, total := names(t, r, "t1", Query{Filter: Filter{Search: search}, Sort: "name"})
		if strings.Join(got, " ") != want || total != len(got) {
			t.Errorf("%q finds %v of %d, want %s", search, got, total, want)
		}
	}
}

func TestSortAndFilter(t *testing.T) {
	r := sample(t).Latest()
	for _, c := range []struct {
		scope string
		q     Query
		want  string
	}{
		{"t1", Query{Sort: "-name"}, "web-10 web-2 job-2 db"},
		{"t1", Query{Sort: "state"}, "web-10 db job-2 web-2"},
		{"t1", Query{Sort: "workload"}, "web-2 web-10 db job-2"},
		{"t1", Query{Sort: "-workload"}, "db job-2 web-2 web-10"},
		{"t1", Query{Sort: "age"}, "job-2 web-10 db web-2"},
		{"t1", Query{Sort: "address"}, "web-10 web-2 db job-2"},
		{"t1", Query{Sort: "node"}, "job-2 db web-10 web-2"},
		{"t1", Query{Sort: "node", NodeNames: true}, "job-2 web-2 db web-10"},
		{"", Query{Sort: "tenant"}, "web-3 db job-2 web-2 web-10"},
		{"", Query{Sort: "name", Filter: Filter{Node: "n1"}}, "db web-3 web-10"},
		{"t2", Query{Sort: "name", Filter: Filter{Node: "n1"}}, "web-3"},
		{"t1", Query{Sort: "name", Filter: Filter{States: []cluster.State{cluster.Failed, cluster.Pending}}}, "db job-2"},
	} {
		if got, _ := names(t, r, c.scope, c.q); strings.Join(got, " ") != c.want {
			t.Errorf("%+v in %q: got %v, want %s", c.q, c.scope, got, c.want)
		}
	}
	if _, _, err := Find(r, "t1", Query{Sort: "colour"}); !errors.Is(err, cluster.ErrInvalid) {
		t.Errorf("an unknown field: %v", err)
	}
}

func TestPagesAreSlicesOfTheWholeOrder(t *testing.T) {
	db := open(t)
	put(t, db, state.Instances.Table, slices.Collect(batch("t1", "web", 100).Instances(0))...)
	for _, sort := range []string{"", "-name", "state"} {
		all, _ := names(t, db.Latest(), "t1", Query{Sort: sort})
		for offset := 0; offset < 110; offset += 7 {
			got, total := names(t, db.Latest(), "t1", Query{Sort: sort, Offset: offset, Limit: 7})
			if want := all[min(offset, 100):min(offset+7, 100)]; !slices.Equal(got, want) || total != 100 {
				t.Errorf("sort %q, offset %d: got %v of %d, want %v", sort, offset, got, total, want)
			}
		}
	}
}

func TestQueriesFollowTheirSnapshot(t *testing.T) {
	db := sample(t)
	failed := Query{Filter: Filter{States: []cluster.State{cluster.Failed}}}
	before := db.Latest()
	names(t, before, "t1", failed) // caches the entries
	put(t, db, state.Instances.Table, cluster.Instance{ID: "3", Name: "db", Tenant: "t1", State: cluster.Active})
	_, now := names(t, db.Latest(), "t1", failed)
	if _, then := names(t, before, "t1", failed); then != 1 || now != 0 {
		t.Errorf("%d failed before the change, and %d after it", then, now)
	}
}

func TestCountAgreesWithTheList(t *testing.T) {
	r := sample(t).Latest()
	for _, scope := range []string{state.Operator, "t1", "t2", "t3"} {
		all, total, _ := Find(r, scope, Query{})
		want := Counts{total, map[cluster.State]int{}, map[string]int{}}
		for _, i := range all {
			want.States[i.State]++
			want.Tenants[i.Tenant]++
		}
		if diff := cmp.Diff(want, Count(r, scope)); diff != "" {
			t.Errorf("scope %q (-list +count):\n%s", scope, diff)
		}
	}
}

// BenchmarkQuery asks for 100 of 10,000 instances.
func BenchmarkQuery(b *testing.B) {
	db := open(b)
	all := slices.Collect(batch("t1", "web", 10_000).Instances(0))
	for i := range all {
		all[i].Node = fmt.Sprint("node-", i%100)
		all[i].Labels = map[string]string{"tier": "front", "shard": fmt.Sprint(i % 16)}
	}
	put(b, db, state.Instances.Table, all...)
	measure := func(name string, do func()) {
		b.Run(name, func(b *testing.B) {
			do()
			for b.Loop() {
				do()
			}
			b.ReportMetric(b.Elapsed().Seconds()*1000/float64(b.N), "ms")
		})
	}
	find := func(q Query) func() {
		q.Limit = 100
		return func() {
			if page, _, err := Find(db.Latest(), "t1", q); len(page) != 100 {
				b.Fatal(len(page), err)
			}
		}
	}
	measure("search", find(Query{Filter: Filter{Search: "web tier=front"}, Sort: "name"}))
	measure("node", find(Query{Sort: "-node", NodeNames: true}))
	measure("last-page", find(Query{Sort: "state", Offset: 9900}))
	measure("count", func() { Count(db.Latest(), "t1") })
}
