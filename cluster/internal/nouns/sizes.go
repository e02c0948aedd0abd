package nouns

import (
	"fmt"
	"strings"

	"github.com/ciaocloud/ciao/cluster/api"
)

// resize describes an instance's unfinished or refused resize.
func resize(i api.Instance) string {
	r := i.Resize
	var parts []string
	switch {
	case r == nil:
		return ""
	case r.Pending:
		parts = append(parts, strings.TrimSuffix("pending: "+r.Reason, ": "))
	case r.Reason != "":
		parts = append(parts, "refused: "+r.Reason)
	}
	if r.MemoryMiB != 0 {
		parts = append(parts, fmt.Sprintf("it runs with %g vCPUs and %s until its next start", r.VCPUs, MiB(r.MemoryMiB)))
	}
	return strings.Join(parts, "; ")
}
