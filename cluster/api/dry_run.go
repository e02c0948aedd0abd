package api

// DryRun asks whether workloads and then instances could be created, in this order and all of them.
// Nothing is stored.
type DryRun struct {
	Workloads []CreateWorkload  `json:"workloads,omitempty"`
	Instances []CreateInstances `json:"instances,omitempty" doc:"may refer to the workloads above"`
}

// MaxDryRunBytes bounds the body of a [DryRun].
const MaxDryRunBytes = 4 << 20

// The lists of a [DryRun].
const (
	DryRunWorkloads = "workloads"
	DryRunInstances = "instances"
)

// DryRunRefusal is a request of a [DryRun] that would fail.
type DryRunRefusal struct {
	List    string  `json:"list" enum:"workloads,instances" doc:"the list that contains the request"`
	Index   int     `json:"index" doc:"index of the request in its list, from 0"`
	Problem Problem `json:"problem" doc:"the error that the request would get"`
}
