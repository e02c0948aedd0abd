package nouns

import (
	"cmp"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// Quoted joins the words of a command, and quotes those with special characters.
func Quoted(words []string) string {
	texts := make([]string, len(words))
	for i, word := range words {
		texts[i] = word
		if word == "" || strings.ContainsAny(word, " \t\n'\"\\$;&|<>*?(){}[]`") {
			texts[i] = strconv.Quote(word)
		}
	}
	return strings.Join(texts, " ")
}

// SSHCommand returns the command that logs in at an endpoint.
func SSHCommand(e *api.Endpoint) string {
	if e == nil {
		return ""
	}
	return fmt.Sprintf("ssh -p %d %s@%s", e.Port, cmp.Or(e.User, "USER"), e.Host)
}

// PublishedPorts lists the endpoints of ports and their targets, with consecutive ports as ranges.
func PublishedPorts(ports []api.PublishedPort) string {
	var texts []string
	for _, r := range PortRanges(ports) {
		texts = append(texts, r.String())
	}
	return strings.Join(texts, ",")
}

// PortRange is a published port and the Count-1 ports that follow it on both sides.
type PortRange struct {
	api.PublishedPort
	Count int
}

// Outside returns the host and the published ports, such as 198.51.100.60:9000-9099.
func (r PortRange) Outside() string { return net.JoinHostPort(r.Host, numbers(r.Published, r.Count)) }

// Inside returns the instance's ports and the protocol, such as 8000-8099/tcp.
func (r PortRange) Inside() string { return numbers(r.Port, r.Count) + "/" + string(r.Protocol) }

func (r PortRange) String() string {
	if r.PublicHost != "" {
		return r.Outside() + "->" + r.Inside() + " (also public at " + r.PublicHost + ")"
	}
	return r.Outside() + "->" + r.Inside()
}

// PortRanges merges consecutive ports.
func PortRanges(ports []api.PublishedPort) (ranges []PortRange) {
	for i := 0; i < len(ports); {
		first, count := ports[i], 1
		next := first
		for ; i+count < len(ports); count++ {
			next.Published++
			next.Port++
			if ports[i+count] != next {
				break
			}
		}
		ranges = append(ranges, PortRange{first, count})
		i += count
	}
	return ranges
}

// numbers formats one number, or a range.
func numbers(first, count int) string {
	if count == 1 {
		return strconv.Itoa(first)
	}
	return fmt.Sprintf("%d-%d", first, first+count-1)
}

// Refusals lists the errors of the nodes that refused an instance, oldest first.
func Refusals(words []cluster.Refusal) string {
	texts := make([]string, len(words))
	for i, r := range words {
		texts[i] = "node " + r.Node + ": " + r.Reason
	}
	return strings.Join(texts, "; ")
}

// PortSpecs lists the ports of a workload. A port that is chosen per instance is *.
func PortSpecs(ports []api.PortSpec) string {
	texts := make([]string, len(ports))
	for i, p := range ports {
		number, count := "*", cluster.PortSpec(p).Count()
		if p.Published != 0 {
			number = numbers(p.Published, count)
		}
		texts[i] = fmt.Sprintf("%s:%s->%s/%s", p.Address, number, numbers(p.Port, count), p.Protocol)
	}
	return strings.Join(texts, ",")
}

// Load formats a load average or a number of vCPUs. An unknown one is empty.
func Load(f float64) string {
	if f < 0 {
		return ""
	}
	return strconv.FormatFloat(f, 'f', 2, 64)
}

// Amount formats a number. An unknown one is "?".
func Amount(n int64) string {
	if n < 0 {
		return "?"
	}
	return strconv.FormatInt(n, 10)
}

// MiB formats an exact number of mebibytes.
func MiB(n int64) string { return strconv.FormatInt(n, 10) + " MiB" }

// Age returns the time since t, in one unit.
func Age(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return oneUnit(max(time.Since(t), 0))
}

// TimeLeft returns the time until t, in one unit.
func TimeLeft(t time.Time) string {
	if d := time.Until(t); d > 0 {
		return oneUnit(d)
	}
	return "expired"
}

func oneUnit(d time.Duration) string {
	switch {
	case d < 2*time.Minute:
		return strconv.Itoa(int(d.Seconds())) + "s"
	case d < 2*time.Hour:
		return strconv.Itoa(int(d.Minutes())) + "m"
	case d < 48*time.Hour:
		return strconv.Itoa(int(d.Hours())) + "h"
	default:
		return strconv.Itoa(int(d.Hours()/24)) + "d"
	}
}

// Size formats bytes, such as "1.5 GiB". Zero is empty.
func Size(bytes int64) string {
	if bytes == 0 {
		return ""
	}
	return humanize.IBytes(uint64(max(bytes, 0)))
}

// FileSize formats the size of a regular file. It is empty for other types.
func FileSize(f cluster.FileEntry) string {
	if f.Type != cluster.FileRegular {
		return ""
	}
	return humanize.IBytes(uint64(max(f.Bytes, 0)))
}

// Yes returns "yes" or nothing.
func Yes(b bool) string {
	if b {
		return "yes"
	}
	return ""
}

// TracePath returns text such as "controller 12µs → 85µs → scheduler 30µs → 90µs → node-1".
func TracePath(t api.Trace) string {
	var parts []string
	for i, hop := range t.Hops {
		if i > 0 {
			parts = append(parts, Microseconds(hop.Received.Sub(t.Hops[i-1].Sent)))
		}
		part := hop.Name
		if !hop.Sent.IsZero() {
			part += " " + Microseconds(hop.Sent.Sub(hop.Received))
		}
		parts = append(parts, part)
	}
	return strings.Join(parts, " → ")
}

// Microseconds formats a duration, rounded to microseconds.
func Microseconds(d time.Duration) string { return d.Round(time.Microsecond).String() }
