package cli

import (
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

var cncis = noun[api.CNCI]{
	plural:   "cncis",
	argument: "ID",
	example:  "$(ciao list cncis -f '{{.id}}')",
	name:     func(c api.CNCI) string { return c.ID },
	order:    byName(func(c api.CNCI) string { return c.Tenant }),
	columns:  "id, state, prefix, prefix6, underlay, tenant, node, age, reason",
	values: map[string]func(api.CNCI) string{
		"age": func(c api.CNCI) string { return age(c.Created) },
	},
	list:      (*client.Client).CNCIs,
	listUsage: "List the CNCIs of the tenant's subnets",
	get:       (*client.Client).CNCI,
}
