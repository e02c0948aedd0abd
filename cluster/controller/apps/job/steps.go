package job

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/state/quota"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// change is a transaction on one job, which it has read by its key.
type change struct {
	tx   store.Tx
	site state.Site
	job  cluster.Job
	now  time.Time
}

func newChange(tx store.Tx, site state.Site, j cluster.Job) *change {
	j.Runs = slices.Clone(j.Runs)
	return &change{tx: tx, site: site, job: j, now: time.Now().UTC()}
}

// run is the job's last run.
func (c *change) run() *cluster.Run { return &c.job.Runs[len(c.job.Runs)-1] }

func (c *change) save() error { return state.Jobs.Put(c.tx, c.job) }

// take carries out a step.
func (c *change) take(s step) error {
	i := s.instance
	if i.ID != "" {
		if _, err := state.Instances.Get(c.tx, i.ID); err != nil { // protects it
			return err
		}
	}
	switch s.action {
	case begin:
		return c.beginScheduled(s.at)
	case rewind:
		message := fmt.Sprintf("The schedule of job %s had reached %s, which is now far ahead of the clock. It continues from now.",
			c.job.Name, c.job.Scheduled.Format(time.RFC3339))
		c.job.Scheduled = c.now
		return errors.Join(c.save(), c.event(cluster.Warning, "ScheduleRewound", message))
	case create:
		return errors.Join(c.create(), c.save())
	case retry:
		return c.retry(i)
	case fail:
		return c.fail(i, s.reason)
	case stop:
		i.Desired = cluster.WantStopped
		return state.Instances.Put(c.tx, i)
	case release:
		if run, ok := underWay(c.job); ok && run.Number == i.Run && succeeded(i) {
			c.run().Succeeded++
		}
		return errors.Join(releaseInstance(c.tx, i, c.now), c.save())
	case vacate:
		return releaseAddresses(c.tx, i)
	case finish:
		return c.finish()
	case remove:
		state.WantDeleted(&i, c.now)
		return state.Instances.Put(c.tx, i)
	case drop:
		c.job.Runs = c.job.Runs[1:]
		return c.save()
	case forget:
		return errors.Join(state.Jobs.Remove(c.tx, c.job), c.event(cluster.Info, "JobDeleted", "Job "+c.job.Name+" was deleted."))
	}
	return nil
}

// beginScheduled starts the run for a scheduled time, unless the job still remembers one for it.
func (c *change) beginScheduled(at time.Time) (err error) {
	c.job.Scheduled = at
	id := uuid.NewSHA1(uuid.NameSpaceOID, fmt.Appendf(nil, "%s/%d", c.job.ID, at.Unix())).String()
	if !slices.ContainsFunc(c.job.Runs, func(run cluster.Run) bool { return run.ID == id }) {
		err = c.begin(id, at)
	}
	return errors.Join(err, c.save())
}

// begin adds a run to the job. scheduled is zero for a run on request.
func (c *change) begin(id string, scheduled time.Time) error {
	last, _ := c.job.LastRun()
	c.job.Runs = append(c.job.Runs, cluster.Run{
		ID:        id,
		Number:    last.Number + 1,
		State:     cluster.RunRunning,
		Scheduled: scheduled,
		Started:   c.now,
		Count:     c.job.Spec.Count,
	})
	return c.runEvent(cluster.Info, "RunStarted", "has started.")
}

// create admits the next instance of the last run. After an error the transaction must fail.
func (c *change) create() error {
	run := c.run()
	run.Created++
	run.Reason = ""
	t, err := c.site.TemplateOf(c.tx, c.job.Tenant, c.job.Recipe)
	if err != nil {
		return err
	}
	i := &t.Instance
	i.Job, i.Run, i.Number = c.job.ID, run.Number, run.Created
	i.Name, i.Labels = c.instanceName(), c.job.Spec.Labels
	i.Spec.OnExit, i.Spec.Drain = cluster.RunOnce, cluster.StopFirst
	if c.job.Lease == 0 {
		if i.Spec, err = i.Spec.WithEnvironment(variables(*run)); err != nil {
			return err
		}
	}
	t.Subnet = subnetOf(c.tx, c.job)
	batch, err := state.Admit(c.tx, t)
	if err != nil {
		return err
	}
	if t.Subnet != "" && batch.Segments[0].Subnet != t.Subnet {
		return fmt.Errorf("%w: the subnet of its services has no free address; delete instances there, or lower a count", cluster.ErrNoCapacity)
	}
	_, err = state.Unfold(c.tx, batch.ID, c.site.SharedPorts)
	return err
}

// variables tell a run's newest instance which part of the work is its own.
func variables(run cluster.Run) map[string]string {
	return map[string]string{
		"CIAO_JOB_RUN":    strconv.FormatUint(run.Number, 10),
		"CIAO_JOB_NUMBER": strconv.Itoa(run.Created),
		"CIAO_JOB_COUNT":  strconv.Itoa(run.Count),
	}
}

// instanceName is JOB-RUN-NUMBER. If something else has that name, it adds a part of the run's id.
func (c *change) instanceName() string {
	run := c.run()
	with := func(suffix string) string { return c.job.Name[:min(len(c.job.Name), 63-len(suffix))] + suffix }
	suffix := fmt.Sprintf("-%d-%d", run.Number, run.Created)
	if nameInUse(c.tx, c.job.Tenant, with(suffix)) {
		suffix += "-" + run.ID[:5]
	}
	return with(suffix)
}

// subnetOf is the subnet of the services that a job should reach: those of its project. Without a
// project, they are the tenant's oldest service with the job's workload, or else its oldest one.
func subnetOf(r store.Reader, j cluster.Job) string {
	if j.Spec.Project != "" {
		return state.ProjectSubnet(r, j.Tenant, j.Spec.Project)
	}
	services := sorting.Sorted(state.Services.By(r, state.ByTenant, j.Tenant), func(a, b cluster.Service) int { return a.Created.Compare(b.Created) })
	if len(services) == 0 {
		return ""
	}
	same := slices.IndexFunc(services, func(s cluster.Service) bool { return s.Current.Workload == j.Recipe.Workload })
	return services[max(0, same)].Subnet
}

// retry restarts an instance on its node, so that its log continues. It moves if that node is being
// evacuated or refuses it.
func (c *change) retry(i cluster.Instance) error {
	i.Retries++
	message := fmt.Sprintf("Instance %s of job %s is restarted (retry %d of %d)", i.Name, c.job.Name, i.Retries, c.job.Spec.Retries)
	event := cluster.Event{Severity: cluster.Warning, Instance: i.ID, Reason: "Retrying", Message: message}.WithDetail(i.Reason)
	state.Restart(&i, c.now)
	i.Bound = false
	node, _ := state.Nodes.Get(c.tx, i.Node)
	if node.Evacuated && state.BoundVolume(c.tx, i.ID) == "" || state.Crowded(c.tx, i, i.Node) {
		state.Enter(&i, cluster.Pending, "", c.now)
	}
	return errors.Join(state.SerializeGroup(c.tx, i), state.Instances.Put(c.tx, i), c.record(event))
}

// fail ends the last run as failed. The instance is the cause, or zero.
func (c *change) fail(i cluster.Instance, reason string) error {
	run := c.run()
	run.Ending, run.Reason, run.ExitCode = cluster.RunFailed, state.Clip(reason), i.ExitCode
	summary := fmt.Sprintf("Run %d of job %s failed", run.Number, c.job.Name)
	event := cluster.Event{Severity: cluster.Error, Instance: i.ID, Reason: "RunFailed", Summary: summary, Message: summary + " because " + reason}
	return errors.Join(c.save(), c.record(event))
}

// refuse records that the next instance of the last run was not admitted. The run waits while its
// other instances may free what is lacking, and for a volume that another instance has.
func (c *change) refuse(refusal error) error {
	run := c.run()
	patient := c.volumeInUse() && c.now.Sub(run.Started) < longestVolumeWait
	if run.Created == run.Succeeded && !patient {
		return c.fail(cluster.Instance{}, "its next instance was refused: "+refusal.Error())
	}
	reason := state.Clip("its next instance waits: " + refusal.Error())
	if run.Reason == reason {
		return nil
	}
	run.Reason = reason
	return c.save()
}

// longestVolumeWait is how long after its start a run still waits for a volume.
const longestVolumeWait = time.Hour

func (c *change) volumeInUse() bool {
	return slices.ContainsFunc(c.job.Recipe.Spec.Volumes, func(entry cluster.VolumeSpec) bool {
		if entry.Volume == "" {
			return false
		}
		v, err := state.Volumes.Find(c.tx, c.job.Tenant, entry.Volume)
		return err == nil && v.Instance != "" && !(entry.Shared && v.Place.Shared)
	})
}

func (c *change) finish() (err error) {
	run := c.run()
	run.State, run.Ending, run.Finished = cmp.Or(run.Ending, cluster.RunSucceeded), "", c.now
	if run.State == cluster.RunSucceeded {
		run.Reason, run.ExitCode = "", new(0)
		err = c.runEvent(cluster.Info, "RunSucceeded", "has succeeded.")
	}
	// A one-off container that failed to start is kept until its client has read the reason.
	if o := c.job.Recipe.Spec.OneOff; o != nil && o.Remove && (run.ExitCode != nil || run.State == cluster.RunStopped) {
		c.job.Deleting = true
	}
	return errors.Join(err, c.save())
}

// runEvent records an event whose message has the last run as its subject.
func (c *change) runEvent(severity cluster.Severity, reason, predicate string) error {
	return c.event(severity, reason, fmt.Sprintf("Run %d of job %s %s", c.run().Number, c.job.Name, predicate))
}

func (c *change) event(severity cluster.Severity, reason, message string) error {
	return c.record(cluster.Event{Severity: severity, Reason: reason, Message: message})
}

// record stores an event, except for a temporary job, whose user is watching it.
func (c *change) record(event cluster.Event) error {
	if c.job.Lease > 0 {
		return nil
	}
	event.Tenant = c.job.Tenant
	return state.PutEvent(c.tx, event)
}

// releaseInstance stores a job's ended instance without what the next run may need: quota, groups,
// ports, volumes and addresses. Ephemeral volumes are deleted. The instance keeps its name and disk
// space.
//
// If only the node knows whether the program has written to a new volume, the instance is deleted
// instead, because the node says so when it confirms that.
func releaseInstance(tx store.Tx, i cluster.Instance, now time.Time) (err error) {
	for _, v := range slices.Collect(state.Volumes.By(tx, state.ByInstance, i.ID)) {
		switch {
		case v.Made || v.Ephemeral || i.Node == "":
		case i.ExitCode == nil:
			state.WantDeleted(&i, now)
			return state.Instances.Put(tx, i)
		default:
			v.Made = true
			err = errors.Join(err, state.Volumes.Put(tx, v))
		}
	}
	held := state.InstanceUsage(i)
	err = errors.Join(err, state.ReleasePorts(tx, i), state.LeaveVolumes(tx, i))
	i.Released, i.FirstPort, i.Spec.Ports = true, 0, nil
	i.Spec.Requirements.Together, i.Spec.Requirements.Spread = "", ""
	return errors.Join(err, state.GiveBack(tx, i.Tenant, quota.Sub(held, state.InstanceUsage(i))), releaseAddresses(tx, i))
}

// nameInUse reports whether a tenant's instance has a name, or a service has or reserves it.
func nameInUse(r store.Reader, tenant, name string) bool {
	_, reserved := state.ServiceOfName(r, tenant, name)
	batch := cluster.Batch{Count: 1, Template: cluster.Instance{Tenant: tenant, Name: name}}
	return reserved || state.TakenName(r, batch, state.PendingNames(r, tenant)) != ""
}

// releaseAddresses stores a released instance without its addresses and external IPs. On a node of
// an older version it keeps them, because that node keeps its port.
func releaseAddresses(tx store.Tx, i cluster.Instance) (err error) {
	if !state.KeepsPort(tx, i) {
		err = errors.Join(state.ReleaseAddress(tx, i), state.DetachInstanceIPs(tx, i.ID))
		i.Addresses, i.MAC = nil, ""
	}
	return errors.Join(err, state.Instances.Put(tx, i))
}
