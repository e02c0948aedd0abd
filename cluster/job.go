package cluster

import (
	"cmp"
	"time"
)

// Job runs a workload to its end, on request or on a schedule.
type Job struct {
	ID     string  `json:"id"`
	Name   string  `json:"name"`
	Tenant string  `json:"tenant"`
	Spec   JobSpec `json:"spec"`
	Recipe Recipe  `json:"recipe"`
	// the run that is under way, if any, and those that are kept; the oldest comes first
	Runs []Run `json:"runs,omitempty"`
	// scheduled times up to this one have been run or skipped
	Scheduled time.Time `json:"scheduled,omitzero"`
	// Lease is above 0 for the temporary job of `ciao run`. Its client keeps raising it, and the
	// job is deleted when that stops.
	Lease uint64 `json:"lease,omitempty"`
	// it is removed when its instances are gone
	Deleting bool      `json:"deleting,omitempty"`
	Created  time.Time `json:"created"`
}

// JobSpec is what a user says about a job beside its workload.
type JobSpec struct {
	Project  string            `json:"project,omitempty" doc:"the project that it belongs to; it runs in the subnet of that project's services; by default the name of its manifest, if it has one"`
	Labels   map[string]string `json:"labels,omitempty" maxProperties:"64" doc:"labels of the job and of its instances"`
	Schedule string            `json:"schedule,omitempty" doc:"five fields as in crontab(5), or a word such as @daily; without one it runs on request"`
	TimeZone string            `json:"time_zone,omitempty" doc:"IANA time zone of the schedule, such as Europe/Dublin; UTC by default"`
	Count    int               `json:"count,omitempty" doc:"number of instances in a run, at most 1000; 1 by default"`
	Parallel int               `json:"parallel,omitempty" doc:"how many of them run at a time; 1 by default"`
	Retries  int               `json:"retries,omitempty" doc:"how often an instance that fails is restarted, at most 100; 0 by default"`
	Timeout  Duration          `json:"timeout,omitempty" doc:"time after which a run is stopped and fails; none by default"`
	Keep     int               `json:"keep,omitempty" doc:"number of finished runs that are kept with their logs, at most 100; 3 by default"`
}

// Run is one execution of a job.
type Run struct {
	ID        string    `json:"id" doc:"UUID; that of a scheduled run follows from the job and the time"`
	Number    uint64    `json:"number" doc:"counts the job's runs from 1"`
	State     RunState  `json:"state" doc:"running, succeeded, failed or stopped"`
	Reason    string    `json:"reason,omitempty" doc:"why it failed, or what it waits for"`
	Scheduled time.Time `json:"scheduled,omitzero" doc:"the time of the schedule that it is for; absent if it was requested"`
	Started   time.Time `json:"started"`
	Finished  time.Time `json:"finished,omitzero"`
	Count     int       `json:"count" doc:"number of instances that must succeed"`
	Created   int       `json:"created_instances" doc:"number of instances created so far"`
	Succeeded int       `json:"succeeded" doc:"number of instances that exited with code 0"`
	ExitCode  *int      `json:"exit_code,omitempty" doc:"0, or the exit code of the instance that made it fail"`
	Ending    RunState  `json:"ending,omitempty" doc:"the state that it gets when its instances have stopped"`
	Restored  bool      `json:"restored,omitempty" doc:"it was under way in a backup that was restored, so it starts no more instances"`
}

// RunState is the state of a run.
type RunState string

// States of a run.
const (
	RunRunning   RunState = "running"
	RunSucceeded RunState = "succeeded"
	RunFailed    RunState = "failed"
	RunStopped   RunState = "stopped" // on request
)

// OneOff marks the container of `ciao compose run`. It may mount a volume that a service has
// exclusively, and the service can be updated meanwhile.
type OneOff struct {
	Attach bool `json:"attach,omitempty" doc:"start only when a client has attached; the job has a lease only then"`
	Input  bool `json:"input,omitempty" doc:"keep standard input open until the attached client closes it"`
	TTY    bool `json:"tty,omitempty" doc:"allocate a terminal, which merges output and error output"`
	Remove bool `json:"remove,omitempty" doc:"delete the job when the program has exited; not with attach"`
}

// StepAttach is the step of a start in which a container waits for its client; see [OneOff].
const StepAttach = "attach"

// LastRun returns the job's newest run; false before the first.
func (j Job) LastRun() (Run, bool) {
	if len(j.Runs) == 0 {
		return Run{}, false
	}
	return j.Runs[len(j.Runs)-1], true
}

// JobLease is how long a temporary job outlives the last renewal of its lease.
const JobLease = 2 * time.Minute

// Defaults and bounds of jobs.
const (
	DefaultKeep   = 3
	MaxKeep       = 100
	MaxJobCount   = 1000
	MaxJobRetries = 100
	// A job keeps at most this many finished instances, with their logs.
	MaxKeptInstances = 100
)

// WithDefaults returns the spec with its defaults filled in.
func (s JobSpec) WithDefaults() JobSpec {
	s.Count, s.Parallel, s.Keep = cmp.Or(s.Count, 1), cmp.Or(s.Parallel, 1), cmp.Or(s.Keep, DefaultKeep)
	return s
}

// Validate checks all but the schedule and its time zone, which package cron checks. The error
// is of class ErrInvalid.
func (s JobSpec) Validate() error {
	var problems Problems
	problems.AddProject(s.Project)
	problems.AddLabels("labels", s.Labels)
	problems.AddIf(s.Count < 0 || s.Count > MaxJobCount, "count", "must be from 1 to %d", MaxJobCount)
	problems.AddIf(s.Parallel < 0 || s.Parallel > MaxJobCount, "parallel", "must be from 1 to %d", MaxJobCount)
	problems.AddIf(s.Retries < 0 || s.Retries > MaxJobRetries, "retries", "must be from 0 to %d", MaxJobRetries)
	problems.AddIf(s.Timeout < 0, "timeout", "must not be negative")
	problems.AddIf(s.Keep < 0 || s.Keep > MaxKeep, "keep", "must be from 1 to %d", MaxKeep)
	problems.AddIf(s.TimeZone != "" && s.Schedule == "", "time_zone", "needs a schedule; add one, or remove time_zone")
	return problems.Err()
}
