package api

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// InstanceSorts lists the fields by which instances can be sorted.
func InstanceSorts() []string {
	return []string{"name", "state", "workload", "age", "address", "tenant", "node"}
}

// Summary counts the instances of a tenant, or of all tenants for an operator.
type Summary struct {
	Instances int                   `json:"instances"`
	States    map[cluster.State]int `json:"states" nullable:"false" doc:"number of instances in each state that has any"`
	Tenants   map[string]int        `json:"tenants" nullable:"false" doc:"number of instances by tenant id"`
}

// History is the resource usage of an instance, a tenant or a node over time.
type History struct {
	Step    cluster.Duration `json:"step" doc:"time between two samples"`
	End     time.Time        `json:"end" doc:"end of the period: the current time on the controller"`
	Samples []Sample         `json:"samples" nullable:"false" doc:"oldest first; steps without data are left out"`
}

// Sample is the mean usage during one step.
type Sample struct {
	Time      time.Time `json:"time" doc:"start of the step"`
	VCPUs     float64   `json:"vcpus" doc:"-1 if unknown"`
	MemoryMiB float64   `json:"memory_mib" doc:"-1 if unknown"`
}

// Periods of a History.
const (
	LastHour = "hour"
	LastDay  = "day"
)
