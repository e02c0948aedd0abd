package web

import (
	"cmp"
	"strings"
	"unicode"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// poolPages has the form and the deletion. The list is of cards, which also edit the ranges.
var poolPages = pagesOf(nouns.Pools, nounPages{
	word: "pool",
}, itemHooks[api.Pool]{
	loss: func(pool api.Pool) string {
		return "Tenants can no longer take external IPs from it. Its ranges: " + cmp.Or(strings.Join(pool.Addresses, ", "), "none") + "."
	},
})

func (s *Site) poolRoutes() {
	s.page("/pools", poolList)
	s.page("/pools/{ref}", func(*request) (page, error) { return page{redirect: "/pools"}, nil }) // lists link to it
	s.page("/new/pool", poolForm)
	s.action("/new/pool", createPool, poolForm)
	s.action("/pools/{ref}/add", addToPool, poolList)
	s.action("/pools/{ref}/remove", removeFromPool, poolList)
	s.action("/pools/{ref}/delete", poolPages.untyped.delete, poolList)
}

// maxHolders is how many of a pool's addresses in use its card lists.
const maxHolders = 6

type poolCard struct {
	api.Pool
	Meter   gauge
	Held    []api.ExternalIP // the first maxHolders
	More    int
	Refused bool // the submitted form was this pool's
}

type poolData struct {
	Pools   []poolCard
	Tenants map[string]string // names by id
	Refused bool              // a card shows the problem
}

func poolList(r *request) (page, error) {
	if err := r.need("update-pool"); err != nil {
		return page{}, err
	}
	pools, err := r.Client.Pools(r.Context())
	if err != nil {
		return page{}, err
	}
	addresses, err := r.Client.ExternalIPs(r.Context())
	if err != nil {
		return page{}, err
	}
	sorting.Sort(pools, func(a, b api.Pool) int { return cmp.Compare(a.Name, b.Name) })
	sorting.Sort(addresses, func(a, b api.ExternalIP) int { return a.Address.Compare(b.Address) })
	held := map[string][]api.ExternalIP{}
	for _, address := range addresses {
		held[address.Pool] = append(held[address.Pool], address)
	}
	var data poolData
	var tenants []string
	for _, pool := range pools {
		all := held[pool.Name]
		card := poolCard{
			Pool:    pool,
			Meter:   newGauge("Addresses in use", float64(pool.Total-pool.Free), float64(pool.Total), decimal),
			Held:    all[:min(len(all), maxHolders)],
			More:    max(len(all)-maxHolders, 0),
			Refused: r.Problem != nil && r.PathValue("ref") == pool.ID,
		}
		tenants = append(tenants, mapped(card.Held, func(e api.ExternalIP) string { return e.Tenant })...)
		data.Pools, data.Refused = append(data.Pools, card), data.Refused || card.Refused
	}
	data.Tenants = r.names(tenants...)
	return page{
		template: "pools.html",
		Title:    "Pools",
		Command:  r.command("list", "pools"),
		Data:     data,
		watch:    []string{api.ChangePool, api.ChangeExternalIP},
	}, nil
}

// ranges splits the field addresses at white space and commas.
func (r *request) ranges() []string {
	return strings.FieldsFunc(r.Value("addresses"), func(c rune) bool { return c == ',' || unicode.IsSpace(c) })
}

const exampleRange = "198.51.100.16/28"

var errNoRange = invalid("enter a range such as %s, or single addresses", exampleRange)

func poolForm(r *request) (page, error) {
	words := []string{"create", "pool", argument(r.text("name"), "public")}
	ranges := r.ranges()
	if len(ranges) == 0 {
		ranges = []string{exampleRange}
	}
	for _, one := range ranges {
		flag := "--address"
		if strings.Contains(one, "/") {
			flag = "--cidr"
		}
		words = append(words, flag, one)
	}
	return poolPages.newForm(r, "Create a pool", r.command(words...), nil)
}

func poolLabel(path string) string {
	if strings.HasSuffix(path, "name") {
		return "Name: "
	}
	return "Addresses: "
}

func createPool(r *request) (outcome, error) {
	if len(r.ranges()) == 0 {
		return outcome{}, errNoRange
	}
	pool, err := r.Client.CreatePool(r.Context(), api.CreatePool{Name: r.text("name"), Addresses: r.ranges()})
	return outcome{to: "/pools", notice: "Pool " + pool.Name + " was created."}, relabel(err, poolLabel)
}

func addToPool(r *request) (outcome, error) {
	if len(r.ranges()) == 0 {
		return outcome{}, errNoRange
	}
	pool, err := r.Client.UpdatePool(r.Context(), r.PathValue("ref"), api.UpdatePool{Add: r.ranges()})
	return outcome{to: "/pools", notice: "Pool " + pool.Name + " now includes " + strings.Join(r.ranges(), ", ") + "."}, relabel(err, poolLabel)
}

func removeFromPool(r *request) (outcome, error) {
	pool, err := r.Client.UpdatePool(r.Context(), r.PathValue("ref"), api.UpdatePool{Remove: []string{r.text("range")}})
	return outcome{to: "/pools", notice: r.text("range") + " was removed from pool " + pool.Name + "."}, err
}
