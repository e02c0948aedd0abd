package nouns

import (
	"fmt"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// fileTargets lists a workload's files without their content.
func fileTargets(files []cluster.File) string {
	targets := make([]string, len(files))
	for n, file := range files {
		targets[n] = fmt.Sprintf("%s (%04o, %d B)", file.Target, file.Permissions(), len(file.Bytes()))
	}
	return strings.Join(targets, ", ")
}

// shmSize is empty for the default size.
func shmSize(w api.Workload) string {
	if w.ShmMiB == 0 {
		return ""
	}
	return MiB(w.ShmMiB)
}

func capabilityChanges(c *cluster.Capabilities) string {
	var changes []string
	if c != nil && len(c.Drop) > 0 {
		changes = append(changes, "drop "+strings.Join(c.Drop, ", "))
	}
	if c != nil && len(c.Add) > 0 {
		changes = append(changes, "add "+strings.Join(c.Add, ", "))
	}
	return strings.Join(changes, "; ")
}
