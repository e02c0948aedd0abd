package cluster

import "time"

// Severity of an event.
type Severity string

// Severities of events.
const (
	Info    Severity = "info"
	Warning Severity = "warning"
	Error   Severity = "error"
)

// Event is something that a user or operator may want to know. Ids sort by time (UUIDv7, RFC 9562).
type Event struct {
	ID       string    `json:"id"`
	Time     time.Time `json:"time"`
	Severity Severity  `json:"severity"`
	Tenant   string    `json:"tenant,omitempty"`
	Node     string    `json:"node,omitempty"`
	Instance string    `json:"instance,omitempty"`
	Service  string    `json:"service,omitempty"` // id; also on the events of its instances
	Reason   string    `json:"reason"`            // one CamelCase word for programs, such as StartFailed
	Message  string    `json:"message"`           // one sentence for people

	Summary string `json:"summary,omitempty" doc:"the message without the details that may quote a program, if it can have such details"`
}

// WithDetail returns the event with a detail that may quote a program, and may be empty. Its
// message so far becomes the summary, which is all that viewers see.
func (e Event) WithDetail(detail string) Event {
	if e.Summary = e.Message; detail != "" {
		e.Message += ": " + detail
	}
	return e
}

// InstanceStatistics is a sample of what one instance uses; -1 is unknown. Samples never reach the
// store.
type InstanceStatistics struct {
	Instance  string  `json:"instance"`
	CPU       float64 `json:"cpu"` // vCPUs in use since the sample before
	MemoryMiB int64   `json:"memory_mib"`
	DiskMiB   int64   `json:"disk_mib"`
	Pids      int64   `json:"pids"`
	// AtPidsLimit means that the process limit has recently refused a fork. It stays on the node,
	// which reports it as the instance's reason.
	AtPidsLimit bool `json:"-"`
}

// NodeStatistics is a sample of what one node uses; -1 is unknown.
type NodeStatistics struct {
	Node      string               `json:"node"`
	Time      time.Time            `json:"time"`
	Load      float64              `json:"load"` // one-minute load average
	CPUs      int                  `json:"cpus"`
	Memory    Amount               `json:"memory"`
	Disk      Amount               `json:"disk"`
	Instances []InstanceStatistics `json:"instances,omitempty"`
	Space     Space                `json:"space,omitzero"`
}

// Amount is a total and what is left of it, in MiB.
type Amount struct {
	TotalMiB     int64 `json:"total_mib"`
	AvailableMiB int64 `json:"available_mib"`
}
