package cli

import (
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
)

var cncis = declare(nouns.CNCIs, noun{
	argument:  "ID",
	example:   "$(ciao list cncis -f '{{.id}}')",
	listUsage: "List the CNCIs of the tenant's subnets",
})
