package cli

import (
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/nouns"
)

var cncis = noun[api.CNCI]{
	Noun:      nouns.CNCIs,
	argument:  "ID",
	example:   "$(ciao list cncis -f '{{.id}}')",
	listUsage: "List the CNCIs of the tenant's subnets",
}
