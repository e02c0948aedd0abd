package nouns

import (
	"net/netip"
	"strconv"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// selected returns the names on a page, and the total after a slash.
func selected[T any](t *testing.T, n Noun[T], items []T, q client.Query) string {
	t.Helper()
	page, total, err := Select(t.Context(), nil, n, items, q)
	if err != nil {
		return err.Error()
	}
	text := ""
	for _, item := range page {
		text += n.Name(item) + " "
	}
	return text + "/" + strconv.Itoa(total)
}

func TestSelect(t *testing.T) {
	ago := func(d time.Duration) time.Time { return time.Now().Add(-d) }
	volumes := []api.Volume{
		{Name: "db-10", SizeMiB: 10241, State: "attached", Created: ago(3 * time.Hour), Target: "/Srv"},
		{Name: "logs", SizeMiB: 900, State: "available", Created: ago(3*time.Hour + time.Second), ID: "0db1234567"},
		{Name: "db-2", SizeMiB: 10242, State: "available", Created: ago(5 * time.Minute), ReadOnly: true},
	}
	for q, want := range map[client.Query]string{
		{}:                                  "db-2 db-10 logs /3",
		{Sort: "-name"}:                     "logs db-10 db-2 /3",
		{Sort: "size"}:                      "logs db-10 db-2 /3",
		{Sort: "AGE"}:                       "db-2 db-10 logs /3",
		{Sort: "created"}:                   "logs db-10 db-2 /3",
		{Sort: "-state"}:                    "db-2 logs db-10 /3",
		{Sort: "read-only"}:                 "db-10 logs db-2 /3",
		{Search: "db"}:                      "db-2 db-10 /2",
		{Search: "0db123"}:                  "logs /1",
		{Search: " DB  srv "}:               "db-10 /1",
		{Search: "3h"}:                      "/0",
		{Offset: 1, Limit: 1}:               "db-10 /3",
		{Offset: 1 << 30, Limit: 1<<31 - 1}: "/3",
		{Sort: "-"}:                         `volumes cannot be sorted by "-"; use one of name, state, size, used, content, instance, target, age, id, reason`,
	} {
		if got := selected(t, Volumes, volumes, q); got != want {
			t.Errorf("%+v: got %s, want %s", q, got, want)
		}
	}
}

func TestSortNumbersAndAddresses(t *testing.T) {
	instances := []api.Instance{
		{Name: "a", VCPUs: 10, MemoryMiB: 1024, Addresses: []netip.Addr{netip.MustParseAddr("172.16.10.2")}},
		{Name: "b", VCPUs: 0.5, MemoryMiB: 128, Addresses: []netip.Addr{netip.MustParseAddr("172.16.9.200"), netip.IPv6Loopback()}},
		{Name: "c", VCPUs: 0.25, MemoryMiB: 64},
	}
	for _, column := range []string{"vcpus", "memory", "addresses"} {
		if got := selected(t, Instances, instances, client.Query{Sort: column}); got != "c b a /3" {
			t.Errorf("by %s: %s", column, got)
		}
	}
}
