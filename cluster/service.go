package cluster

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"
	"time"
)

// Service keeps a number of instances of a workload running behind one name and one address.
type Service struct {
	ID     string      `json:"id"`
	Name   string      `json:"name"` // its DNS name; its instances are NAME-1, NAME-2, …
	Tenant string      `json:"tenant"`
	Spec   ServiceSpec `json:"spec"`
	// Current is what its instances should run. Its ports are the service's.
	Current Revision `json:"current"`
	// Previous is the last good revision before Current.
	Previous *Revision `json:"previous,omitempty"`
	// History has the other earlier revisions, the most recently used first.
	History []Revision `json:"history,omitempty"`
	// Revisions is the highest revision number so far. A rollback lowers only Current's.
	Revisions uint64  `json:"revisions,omitempty"`
	Rollout   Rollout `json:"rollout,omitzero"`
	// Numbers are those that should have an instance, in ascending order. A number outlives its
	// instance, so that the next one gets the same name and volumes.
	Numbers []int `json:"numbers,omitempty"`
	// Ahead are the numbers whose volumes a revision after the last good one may have migrated.
	Ahead []int `json:"ahead,omitempty"`
	// Answered are the names of its routes that an instance has ever answered, sorted.
	Answered []string `json:"answered,omitempty"`
	// Running are the revisions that its instances have, if it has routes. It keeps their targets.
	Running []uint64 `json:"running,omitempty"`
	// FormerCertificates names, by host, the secret that is served until its successor is usable.
	FormerCertificates map[string]string `json:"former_certificates,omitempty"`
	// Shares is the quota that it holds for the successors of replaced instances, by number.
	Shares      map[int]Resources `json:"shares,omitempty"`
	LastFailure UpdateFailure     `json:"last_failure,omitzero"`
	// Evacuation says since when its instances wait to leave a node, and why once that is overdue.
	Evacuation Obstacle   `json:"evacuation,omitzero"`
	Obstacle   Obstacle   `json:"obstacle,omitzero"`
	Wait       Wait       `json:"wait,omitzero"`
	Subnet     string     `json:"subnet"`  // of its address and all its instances
	Address    netip.Addr `json:"address"` // virtual, IPv4
	Awaits     Awaited    `json:"awaits,omitzero"`
	// it is removed when its instances are gone
	Purge    bool      `json:"purge,omitempty"` // deleting: its instances' own data is erased at once
	Deleting bool      `json:"deleting,omitempty"`
	Created  time.Time `json:"created"`
}

// Reserved is the sum of the service's shares.
func (s Service) Reserved() (u Usage) {
	for _, share := range s.Shares {
		u.Instances++
		u.CPU, u.MemoryMiB, u.DiskMiB = u.CPU+share.CPU, u.MemoryMiB+share.MemoryMiB, u.DiskMiB+share.DiskMiB
	}
	return u
}

// UpdateFailure describes the failure of a revision.
type UpdateFailure struct {
	Revision uint64    `json:"revision" doc:"number of the revision that failed"`
	Time     time.Time `json:"time"`
	Instance string    `json:"instance,omitempty" doc:"name of the instance that failed, if any"`
	Log      string    `json:"log,omitempty" doc:"the last lines that the instance printed; hidden from viewers"`
}

// ServiceSpec is what a user says about a service beside its workload.
type ServiceSpec struct {
	// name of the manifest that it belongs to; services of one project share a subnet
	Project string            `json:"project,omitempty"`
	Count   int               `json:"count"`
	Labels  map[string]string `json:"labels,omitempty"` // its instances have them, too
	Update  UpdatePolicy      `json:"update,omitzero"`
	// empty chooses by the workload; see Service.Lost
	OnLost LostPolicy `json:"on_lost,omitempty"`
	// further DNS names, which only the instances of its project can resolve
	Aliases []string `json:"aliases,omitempty"`
	// services that each of its revisions waits for
	DependsOn []Dependency `json:"depends_on,omitempty"`
	// Routes are canonical, and have the ports of the current revision; see Revision.Targets.
	Routes []Route `json:"routes,omitempty"`
}

// Dependency is a service that another one waits for.
type Dependency struct {
	Service   string    `json:"service" doc:"name of a service of the same tenant"`
	Condition Condition `json:"condition,omitempty" doc:"what to wait for: started, ready or completed; ready by default"`
	Optional  bool      `json:"optional,omitempty" doc:"do not wait if that service is missing or has failed"`
}

// Condition is what a [Dependency] waits for.
type Condition string

// Conditions of dependencies. Each applies to all instances of the service's current revision.
const (
	UntilStarted   Condition = "started"
	UntilReady     Condition = "ready"     // the default
	UntilCompleted Condition = "completed" // they have exited with code 0
)

// Recipe is a workload as it was at one time.
type Recipe struct {
	Workload string        `json:"workload"` // id
	Name     string        `json:"name"`     // of the workload
	Spec     WorkloadSpec  `json:"spec"`
	Image    *ImageContent `json:"image,omitempty"`   // the uploaded image that Spec named
	Project  string        `json:"project,omitempty"` // of the workload
	// the uploaded images that the ephemeral volumes of Spec named, by that name
	VolumeImages map[string]ImageContent `json:"volume_images,omitempty"`
}

// Revision is one version of what a service runs.
type Revision struct {
	Number uint64 `json:"number"` // from 1
	Recipe
	// versions of the recipe's secrets, by name
	Secrets map[string]uint64 `json:"secrets,omitempty"`
	// Restarts is the number of the last revision that asked for a restart, and Pulls that of the
	// last one that asked to pull the image again.
	Restarts uint64 `json:"restarts,omitempty"`
	Pulls    uint64 `json:"pulls,omitempty"`
	// Recreates is the number of the last revision that asked for new root file systems.
	Recreates uint64 `json:"recreates,omitempty"`
	// Pin is the image that its instances start from, once one of them has resolved the tag.
	// Resolves is the number of the last revision that could change it.
	Pin      ImagePin `json:"pin,omitzero"`
	Resolves uint64   `json:"resolves,omitempty"`
	// Working are the names of the routes that its instances have answered with a status below 500,
	// sorted.
	Working []string `json:"working,omitempty"`
	// Cohort is the number of the last revision that needed new instances.
	Cohort uint64 `json:"cohort,omitempty"`
	// Targets are those of the service's routes when it ceased to be the current revision.
	Targets map[string]FormerRoute `json:"targets,omitempty"`
	// Good says that it was rolled out completely, and its instances were ready.
	Good bool `json:"good,omitempty"`
	// Failure is its last failure, once that is no longer the service's LastFailure.
	Failure UpdateFailure `json:"failure,omitzero"`
	Created time.Time     `json:"created"`
}

// Membership is what a service records in each of its instances.
type Membership struct {
	// those of the revision that it last started with
	Secrets   map[string]uint64 `json:"secrets,omitempty"`
	Restarts  uint64            `json:"restarts,omitempty"`
	Pulls     uint64            `json:"pulls,omitempty"`
	Recreates uint64            `json:"recreates,omitempty"`
	Resolves  uint64            `json:"resolves,omitempty"`
	Cohort    uint64            `json:"cohort,omitempty"`
	// digests of the images that its ephemeral volumes were copied from, by their names in its spec
	VolumeImages map[string]string `json:"volume_images,omitempty"`
	// Trial is when its update began. It is zero once the instance has stayed ready.
	Trial time.Time `json:"trial,omitzero"`
	// Served says that it has been ready, so that its local data counts as a user's.
	Served bool `json:"served,omitempty"`
	// Hides says that it got a volume which took no copy of the files that it covers.
	Hides bool `json:"hides,omitempty"`
	// Restarting says that its service has stopped it, and will start it again.
	Restarting bool `json:"restarting,omitempty"`
	// Retries counts the recent restarts after failures; Retried is the time of the last.
	Retries int       `json:"retries,omitempty"`
	Retried time.Time `json:"retried,omitzero"`
	// Kept says that its service no longer needs it, and has only stopped it because of its data.
	Kept bool `json:"kept,omitempty"`
	// Sidelined says that it gets no connections, because a fault of its node affects it, and other
	// instances are ready.
	Sidelined bool `json:"sidelined,omitempty"`
	// Extra says that it was created beyond the count, and has not taken another one's place yet.
	Extra bool `json:"extra,omitempty"`
	// Rechecking says that it was ready when it got a new check, and is on trial for that alone.
	Rechecking bool `json:"rechecking,omitempty"`
	// HandedOver says that its quota has become one of its service's Shares.
	HandedOver bool `json:"handed_over,omitempty"`
	// Pull is the latest request to its node to pull the image of its successor.
	Pull ImagePull `json:"pull,omitzero"`
	// LogUntil is how long its service leaves it alone, so that its log can be saved.
	LogUntil time.Time `json:"log_until,omitzero"`
}

// ImagePull is a request to pull the image of a revision, with its result.
type ImagePull struct {
	Revision uint64     `json:"revision"`
	Image    string     `json:"image"`
	Policy   PullPolicy `json:"policy,omitempty"`
	Pin      ImagePin   `json:"pin,omitzero"`
	Since    time.Time  `json:"since"`
	Ended    bool       `json:"ended,omitempty"`
	Error    string     `json:"error,omitempty"` // of the last attempt; final if it has ended
}

// Open reports whether the pull was requested, and has not ended.
func (p ImagePull) Open() bool { return p.Revision != 0 && !p.Ended }

// MovedByService reports whether the instance's service decides when it leaves an evacuated node.
// Instances that must share a node cannot take turns, so the reconciler moves them all at once.
func (i Instance) MovedByService() bool {
	return i.Service != "" && i.Desired == WantActive && i.Spec.Requirements.Together == "" &&
		!slices.ContainsFunc(i.Spec.Volumes, func(v VolumeSpec) bool { return v.Shared })
}

// Peers names the instances that placement spreads over the nodes together with this one. It is
// empty for an instance without a service, and never a valid name of a group. Instances that an
// update will replace are not among them.
func (i Instance) Peers() string {
	if i.Service == "" {
		return ""
	}
	return i.Service + "/" + strconv.FormatUint(i.Member.Cohort, 10)
}

// Obstacle is why a service cannot take its next step, such as a full quota.
type Obstacle struct {
	Reason string    `json:"reason,omitempty"`
	Since  time.Time `json:"since,omitzero"`
}

// UpdatePolicy says how a service goes from one revision to the next.
type UpdatePolicy struct {
	Parallel int `json:"parallel,omitempty" doc:"number of instances that are updated at a time; 1 by default"`
	// a pointer, because 0s is a choice
	Stable    *Duration     `json:"stable,omitempty" doc:"how long an updated instance must stay ready before the next one is updated; 10s by default"`
	Deadline  Duration      `json:"deadline,omitempty" doc:"time in which an updated instance must become ready; 5m by default"`
	OnFailure FailurePolicy `json:"on_failure,omitempty" doc:"what a failed update does: rollback or pause; by default pause with writable volumes or host mounts, otherwise rollback"`
}

// FailurePolicy says what follows an update that failed.
type FailurePolicy string

// Policies for failed updates.
const (
	RollBackOnFailure FailurePolicy = "rollback"
	PauseOnFailure    FailurePolicy = "pause"
)

// LostPolicy says what a service does about an instance whose node is missing.
type LostPolicy string

// Policies for instances on missing nodes.
const (
	ReplaceLost LostPolicy = "replace"
	WaitForLost LostPolicy = "wait"
)

// Rollout is the progress of a service's latest update.
type Rollout struct {
	State   RolloutState `json:"state,omitempty"`
	Reason  string       `json:"reason,omitempty"` // why it is in its state, for the user
	Started time.Time    `json:"started,omitzero"`
	Changed time.Time    `json:"changed,omitzero"` // of State
	// Back says that it is a rollback, also while it is paused or has failed.
	Back bool `json:"back,omitempty"`
	// Held says that a user has paused it.
	Held bool `json:"held,omitempty"`
	// Force allows it to discard the local data of outdated instances.
	Force bool `json:"force,omitempty"`
	// Failing says that an instance of its revision has failed or is being tried, and that none has
	// been ready since.
	Failing bool `json:"failing,omitempty"`
}

// Active reports whether an update or a rollback is under way.
func (r Rollout) Active() bool { return r.State == RolloutUpdating || r.State == RolloutRollingBack }

// Halted reports whether an update or a rollback has stopped before its end.
func (r Rollout) Halted() bool { return r.State == RolloutPaused || r.State == RolloutFailed }

// RolloutState is the state of an update.
type RolloutState string

// States of an update.
const (
	RolloutUpdating    RolloutState = "updating"
	RolloutPaused      RolloutState = "paused" // by a user, or after a failure
	RolloutRollingBack RolloutState = "rolling-back"
	RolloutRolledBack  RolloutState = "rolled-back"
	RolloutComplete    RolloutState = "complete"
	// a first revision or a rollback has missed its deadline
	RolloutFailed RolloutState = "failed"
)

// Effect says what a change of a workload does to the instances of its service.
type Effect string

// Effects, from the least to the most.
const (
	EffectNone    Effect = "none"    // they keep running
	EffectRestart Effect = "restart" // they restart, and keep their root file system or disk
	EffectReplace Effect = "replace" // new instances take their place
)

// Defaults and bounds of services.
const (
	DefaultStable   = Duration(10 * time.Second)
	DefaultDeadline = Duration(5 * time.Minute)
	MaxServiceCount = 1000
	// leaves room for the numbers of instances and runs in a DNS label
	MaxOwnerName    = 50
	maxUpdatePeriod = Duration(24 * time.Hour)
)

// Policy is the service's update policy with its defaults.
func (s Service) Policy() UpdatePolicy {
	p, stable, onFailure := s.Spec.Update, DefaultStable, RollBackOnFailure
	if slices.ContainsFunc(s.Current.Spec.Volumes, func(v VolumeSpec) bool { return !v.ReadOnly }) || s.Current.Spec.WritesHostMounts() {
		onFailure = PauseOnFailure // the new revision may have migrated the data
	}
	p.Parallel, p.Stable = cmp.Or(p.Parallel, 1), cmp.Or(p.Stable, &stable)
	p.Deadline, p.OnFailure = cmp.Or(p.Deadline, DefaultDeadline), cmp.Or(p.OnFailure, onFailure)
	return p
}

// Lost is the service's policy for instances on missing nodes. By default it replaces only what has
// no data, grant or partner on its node. An ephemeral, read-only copy of an image is not data.
func (s Service) Lost() LostPolicy {
	spec := s.Current.Spec
	mayHoldData := func(v VolumeSpec) bool { return !v.Ephemeral || !v.ReadOnly || v.Image == "" }
	if spec.Kind == KindVM || slices.ContainsFunc(spec.Volumes, mayHoldData) || spec.Requirements.Together != "" || spec.UsesGrants() {
		return cmp.Or(s.Spec.OnLost, WaitForLost)
	}
	return cmp.Or(s.Spec.OnLost, ReplaceLost)
}

// Validate checks what does not depend on the workload; the error is of class ErrInvalid.
func (s ServiceSpec) Validate() error {
	var problems Problems
	problems.AddProject(s.Project)
	problems.AddIf(s.Count < 0 || s.Count > MaxServiceCount, "count", "must be from 0 to %d", MaxServiceCount)
	problems.AddLabels("labels", s.Labels)
	problems.addAliases(s)
	problems.AddIf(s.OnLost != "" && s.OnLost != ReplaceLost && s.OnLost != WaitForLost, "on_lost", "%.40q is not known; use replace or wait", s.OnLost)
	problems.addDependencies(s.DependsOn)
	problems.AddRoutes("routes", s.Routes)
	u := s.Update
	problems.AddIf(u.Parallel < 0 || u.Parallel > MaxServiceCount, "update.parallel", "must be from 1 to %d", MaxServiceCount)
	problems.AddIf(u.Stable != nil && (*u.Stable < 0 || *u.Stable > maxUpdatePeriod), "update.stable", "must be from 0s to %s", maxUpdatePeriod)
	problems.AddIf(u.Deadline != 0 && (u.Deadline < Duration(time.Second) || u.Deadline > maxUpdatePeriod), "update.deadline", "must be from 1s to %s", maxUpdatePeriod)
	problems.AddIf(u.OnFailure != "" && u.OnFailure != RollBackOnFailure && u.OnFailure != PauseOnFailure, "update.on_failure", "%.40q is not known; use rollback or pause", u.OnFailure)
	return problems.Err()
}

// AddOwnerName adds a problem if a service or job cannot have the name.
func (p *Problems) AddOwnerName(path, name string) {
	p.AddIf(!ValidName(name) || len(name) > MaxOwnerName || ValidID(name), path, "%.70q is not a name; use at most %d lower-case letters, digits and hyphens", name, MaxOwnerName)
}

// AddProject adds a problem if a project cannot have the name. Empty is no project.
func (p *Problems) AddProject(name string) {
	p.AddIf(name != "" && !ValidName(name), "project", "%.70q is not a name; use lower-case letters, digits and hyphens", name)
}
