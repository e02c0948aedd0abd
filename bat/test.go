package bat

import (
	"context"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// Test is one acceptance test and its entry in the test plan.
type Test struct {
	Name        string // CamelCase, unique in its suite
	Summary     string // one sentence: what the product promises
	Description string // what the test does
	Expected    string // the expected result
	// Timeout is the time limit on an ordinary machine; zero means DefaultTimeout.
	Timeout time.Duration
	// Alone keeps other tests from running at the same time, because this one disturbs them or
	// counts what they create.
	Alone bool
	// Quick includes it in `bat --quick`.
	Quick bool
	// Disruptive says how the test can affect other users, such as "evacuates a node". Such a test
	// is skipped unless the cluster is disposable or [Config.Disruptive] is set.
	Disruptive string
	Kind       cluster.Kind // of the instances under test; empty means container
	StartsVMs  bool         // it starts VMs where it can, although Kind is not VM
	// Storage is where [Tenant.Volume] creates volumes; empty means local.
	Storage cluster.Storage
	// AnyStorage makes the suite ceph repeat the test.
	AnyStorage bool
	Run        func(ctx context.Context, t *T)
}

// Suite is a list of tests of one subject.
type Suite struct {
	Name    string // lower case
	Summary string
	Alone   bool // sets Alone for all its tests
	Tests   []Test
}

// DefaultTimeout is several times what the slowest test needs, so that a busy machine does not fail
// it.
const DefaultTimeout = 2 * time.Minute

// Status is how a test ended.
type Status string

// The statuses.
const (
	Passed  Status = "passed"
	Failed  Status = "failed"
	Skipped Status = "skipped"
	NotRun  Status = "not run" // interrupted, or never started
)

// Outcome is the result of a test.
type Outcome struct {
	Suite     string
	Test      Test `json:"-"`
	Status    Status
	Reason    string // the first failure, or why it was skipped or not run
	Cause     error  `json:"-"` // of the first failure, if that was an error or a timeout
	Took      time.Duration
	Log       []string
	Unchecked []string // checks that the test left out, and why
	Artefacts []Artefact
}

// Name returns SUITE/NAME.
func (o Outcome) Name() string { return o.Suite + "/" + o.Test.Name }

func (o Outcome) String() string { return o.Name() + " " + string(o.Status) }

// Artefact is diagnostic text attached to a failure.
type Artefact struct {
	Name string
	Text string
}
