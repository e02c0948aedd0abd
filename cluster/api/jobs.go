package api

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// Job runs a workload to its end, on request or on a schedule.
type Job struct {
	ID       string       `json:"id" doc:"UUID"`
	Name     string       `json:"name"`
	Tenant   string       `json:"tenant" doc:"id of its owner"`
	Workload string       `json:"workload" doc:"name of its workload; empty for a temporary job that runs an image"`
	Kind     cluster.Kind `json:"kind"`
	Image    string       `json:"image"`
	cluster.JobSpec
	Temporary bool          `json:"temporary" doc:"it was created for one run, and is deleted unless its lease is renewed"`
	State     string        `json:"state" doc:"that of its last run; idle before the first; or deleting"`
	Reason    string        `json:"reason" doc:"that of its last run"`
	Next      time.Time     `json:"next,omitzero" doc:"time of its next scheduled run"`
	Runs      []cluster.Run `json:"runs" nullable:"false" doc:"the runs that are kept, oldest first"`
	Created   time.Time     `json:"created"`

	Attention *cluster.Concern `json:"attention,omitempty" doc:"why it needs attention; absent if it does not"`
}

// Values of Job.State beside those of cluster.RunState.
const (
	JobIdle     = "idle"
	JobDeleting = "deleting"
)

// ChangeJob is the type of a job's changes in a watch.
const ChangeJob = "job"

// CreateRun runs a command once. It needs one of Image, Workload and Recipe.
type CreateRun struct {
	Image       string            `json:"image,omitempty" doc:"run a container of this image"`
	Workload    string            `json:"workload,omitempty" maxLength:"64" doc:"name or id; it runs without its ports and health check"`
	Command     []string          `json:"command,omitempty" doc:"replaces the command of the image or workload"`
	Environment map[string]string `json:"environment,omitempty" doc:"extends the workload's"`
	Secrets     []string          `json:"secrets,omitempty" maxItems:"32" doc:"in addition to the workload's"`
	MemoryMiB   int64             `json:"memory_mib,omitempty" doc:"replaces the workload's"`
	Project     string            `json:"project,omitempty" doc:"run in the subnet of this project's services"`
	Labels      map[string]string `json:"labels,omitempty" maxProperties:"64"`
	Timeout     cluster.Duration  `json:"timeout,omitempty" doc:"time after which it is stopped; none by default"`

	Recipe *CreateWorkload `json:"recipe,omitempty" doc:"run this container as a one-off, with its ports; the workload is not stored"`
	OneOff cluster.OneOff  `json:"one_off,omitzero" required:"false" doc:"needs recipe"`
	Pull   bool            `json:"pull,omitempty" doc:"pull the image even if the node has it; needs recipe"`
}

// ImageDigests identifies the image of an instance's container.
type ImageDigests struct {
	Digests []string `json:"digests" nullable:"false" doc:"two images are the same if they have one of these in common"`
}

// ImageTag compares the image of a container with the one that its node has under the same tag.
type ImageTag struct {
	Running cluster.ImagePin `json:"running,omitzero" required:"false" doc:"absent for an upload, and before the first start"`
	Moved   cluster.ImagePin `json:"moved,omitzero" required:"false" doc:"the image that has the tag now; absent if that is the same or none"`
}

// PutJob creates a job, or makes it match. Empty fields take their defaults.
type PutJob struct {
	Workload string          `json:"workload" minLength:"1" maxLength:"64" doc:"name or id"`
	Recipe   *CreateWorkload `json:"recipe,omitempty" doc:"creates or replaces the tenant's workload of that name in the same transaction"`
	TakeOver bool            `json:"take_over,omitempty" doc:"allow it to replace or run another project's workload"`
	cluster.JobSpec
}
