package nouns

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// containerKeys are shown only if they are set. The title "hostname" is that of a requirement.
const containerKeys = "secret targets, container hostname, read only, host mounts, devices, tmpfs, ulimits, sysctls, groups, " +
	"hosts, dns, dns search, tty, stdin open, unset environment, snapshot, backup"

func ifSet(flag bool) string {
	if !flag {
		return ""
	}
	return terminal.Text(true)
}

// ifOff shows a flag that is on by default.
func ifOff(flag *bool) string {
	if flag == nil || *flag {
		return ""
	}
	return terminal.Text(false)
}

func snapshotOptions(w api.Workload) string {
	o := w.Snapshot
	if o == nil {
		return ""
	}
	all := []string{"max pause " + o.PauseLimit().String()}
	if !o.Pauses() {
		all[0] = "no pause"
	}
	if len(o.Before) > 0 {
		all = append(all, "before: "+Quoted(o.Before))
	}
	if len(o.After) > 0 {
		all = append(all, "after: "+Quoted(o.After))
	}
	if o.GuestAgent {
		all = append(all, "guest agent")
	}
	return strings.Join(all, "; ")
}

func tmpfsMounts(w api.Workload) string {
	var all []string
	for _, t := range w.Tmpfs {
		if t.SizeMiB != 0 {
			t.Target += " (" + MiB(t.SizeMiB) + ")"
		}
		all = append(all, t.Target)
	}
	return strings.Join(all, ", ")
}

func ulimits(w api.Workload) string {
	text := func(value int64) string {
		if value == cluster.NoUlimit {
			return "unlimited"
		}
		return strconv.FormatInt(value, 10)
	}
	all := map[string]string{}
	for name, limit := range w.Ulimits {
		if all[name] = text(limit.Soft); limit.Hard != limit.Soft {
			all[name] += ":" + text(limit.Hard)
		}
	}
	return terminal.Text(all)
}

func hostEntries(w api.Workload) string {
	var all []string
	for _, host := range w.Hosts {
		all = append(all, fmt.Sprintf("%s=%s", host.Name, host.Address))
	}
	return strings.Join(all, ", ")
}
