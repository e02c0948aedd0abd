package host

import (
	"log/slog"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/ingress/routing"
)

// A launcher also talks to proxies of other releases, so only add fields to this protocol.

// The descriptors that a proxy inherits. Its standard input has its settings.
const (
	plainFD   = 3 + iota // the listener of port 80
	secureFD             // the listener of port 443
	controlFD            // the listener of a Unix socket that only root can reach
	rootFD               // its root directory
)

type settings struct {
	TimeScale float64    `json:"time_scale"`
	LogLevel  slog.Level `json:"log_level"`
	MemoryMiB int64      `json:"memory_mib,omitempty"`
}

// call is the first line of JSON on each connection to the control socket.
type call struct {
	Kind    callKind `json:"kind"`
	Service string   `json:"service,omitempty"`
	Most    int      `json:"most,omitempty"`
}

type callKind string

const (
	// Orders follow, and the proxy sends reports: at once, after each order, and on each change.
	callFollow callKind = "follow"
	// The answer is one byte, with the listeners as SCM_RIGHTS unless the proxy has closed them.
	callListeners callKind = "listeners"
	callRequests  callKind = "requests" // the answer is a list of cluster.RequestRecord
	callCounters  callKind = "counters" // the answer is ingress.Counters
)

// order is a heartbeat if it is empty.
type order struct {
	Update *routing.Update `json:"update,omitempty"`
	// Drain closes the listeners. The proxy exits after its last connection.
	Drain bool `json:"drain,omitempty"`
}

type report struct {
	Version uint64   `json:"version"` // zero before the connection's first update
	Busy    []string `json:"busy,omitempty"`
	Serving bool     `json:"serving,omitempty"` // it has a state, and has begun to accept connections
	// why the web daemon does not serve Settings.WebHost
	WebProblem string                             `json:"web_problem,omitempty"`
	Failing    map[string]cluster.FailingRequests `json:"failing,omitempty"` // by host and path
}

// maxAnswer bounds a line from a proxy, which is less privileged than the launcher.
const maxAnswer = 16 << 20
