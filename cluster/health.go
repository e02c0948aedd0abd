package cluster

import (
	"cmp"
	"net/url"
	"strings"
	"time"
)

// Health is a workload's health check: a TCP connection to Port, an HTTP request for Path on it, or
// a command inside the instance.
type Health struct {
	Port        int      `json:"port,omitempty" doc:"a TCP port that must accept connections"`
	Path        string   `json:"path,omitempty" doc:"with port: an HTTP GET of this path must return a status from 200 to 399"`
	Command     []string `json:"command,omitempty" maxItems:"256" doc:"container, process: a command that must exit with code 0"`
	FromImage   bool     `json:"from_image,omitempty" doc:"container: run the HEALTHCHECK of its image, with the image's timing unless other keys say otherwise; it passes if the image has none"`
	Interval    Duration `json:"interval,omitempty" doc:"time between checks; 5s by default, and at most 1s until the first success"`
	Timeout     Duration `json:"timeout,omitempty" doc:"time that one check may take; 3s by default"`
	Retries     int      `json:"retries,omitempty" doc:"failures in a row after which the instance is not ready; 3 by default"`
	StartPeriod Duration `json:"start_period,omitempty" doc:"time after a start in which failures before the first success do not count"`
	NoRestart   bool     `json:"no_restart,omitempty" doc:"its service does not restart an instance that keeps failing"`
}

// Defaults and bounds of health checks.
const (
	DefaultHealthInterval = Duration(5 * time.Second)
	DefaultHealthTimeout  = Duration(3 * time.Second)
	DefaultHealthRetries  = 3
	MinHealthInterval     = Duration(time.Second)
	maxHealthDuration     = Duration(24 * time.Hour)
	maxHealthTimeout      = Duration(10 * time.Minute)
	maxHealthRetries      = 1000
	maxHealthPath         = 1024
)

// WithDefaults returns the check with its defaults; h may be nil.
func (h *Health) WithDefaults() (filled Health) {
	if h != nil {
		filled = *h
	}
	filled.Interval = cmp.Or(filled.Interval, DefaultHealthInterval)
	filled.Timeout = cmp.Or(filled.Timeout, DefaultHealthTimeout)
	filled.Retries = cmp.Or(filled.Retries, DefaultHealthRetries)
	return filled
}

// RunsCommand reports whether the node makes the check, by a command; h may be nil.
func (h *Health) RunsCommand() bool { return h != nil && (len(h.Command) > 0 || h.FromImage) }

// Inherit completes a FromImage check with the image's. What neither sets gets the Docker Engine's
// default, which the image's author expected. The image's values are clamped to the bounds.
func (h Health) Inherit(image Health) Health {
	const engineDefault = Duration(30 * time.Second)
	h.Command = image.Command
	h.Interval = min(max(cmp.Or(h.Interval, max(image.Interval, 0), engineDefault), MinHealthInterval), maxHealthDuration)
	h.Timeout = min(cmp.Or(h.Timeout, max(image.Timeout, 0), engineDefault), maxHealthTimeout)
	h.Retries = min(cmp.Or(h.Retries, max(image.Retries, 0), DefaultHealthRetries), maxHealthRetries)
	h.StartPeriod = min(cmp.Or(h.StartPeriod, max(image.StartPeriod, 0)), maxHealthDuration)
	return h
}

func (h Health) validate(kind Kind, problems *Problems) {
	switch command := len(h.Command) > 0; {
	case h.FromImage && kind != KindContainer:
		problems.Add("health.from_image", "is for containers; give the check itself, such as port")
	case h.FromImage:
		problems.AddIf(command || h.Port != 0 || h.Path != "", "health.from_image", "cannot be combined with command, port or path; choose one kind of check")
	case command && kind == KindVM:
		problems.Add("health.command", "is for containers and processes; check a virtual machine by port, or by port and path")
	case command && (h.Port != 0 || h.Path != ""):
		problems.Add("health.command", "cannot be combined with port or path; choose one kind of check")
	case command:
		problems.AddIf(h.Command[0] == "", "health.command", "names no program")
		validateArguments("health.command", h.Command, problems)
	case h.Port == 0:
		problems.Add("health", "checks nothing; give port, port and path, command, or from_image")
	case h.Port < 1 || h.Port > maxPort:
		problems.Add("health.port", "must be from 1 to %d", maxPort)
	}
	problems.AddIf(h.Path != "" && !validRequestPath(h.Path), "health.path", "%.40q is not a URL path such as /healthz; percent-encode spaces and other special characters", h.Path)
	problems.AddIf(h.Interval < MinHealthInterval || h.Interval > maxHealthDuration, "health.interval", "must be from %s to %s", MinHealthInterval, maxHealthDuration)
	problems.AddIf(h.Timeout <= 0 || h.Timeout > maxHealthTimeout, "health.timeout", "must be more than 0s and at most %s", maxHealthTimeout)
	problems.AddIf(h.Retries < 1 || h.Retries > maxHealthRetries, "health.retries", "must be from 1 to %d", maxHealthRetries)
	problems.AddIf(h.StartPeriod < 0 || h.StartPeriod > maxHealthDuration, "health.start_period", "must be from 0s to %s", maxHealthDuration)
}

// validRequestPath reports whether a path can be written into an HTTP request line as it is.
func validRequestPath(path string) bool {
	_, err := url.ParseRequestURI(path)
	return err == nil && len(path) <= maxHealthPath && path[0] == '/' &&
		!strings.ContainsFunc(path, func(r rune) bool { return r <= ' ' || r > '~' })
}

// HealthStatus is the result of an instance's checks since its program last started.
type HealthStatus string

// Results of health checks. The empty status means that there is no result yet.
const (
	HealthPassing HealthStatus = "passing"
	// it has not passed yet, and has not failed often enough to be failing
	HealthStarting HealthStatus = "starting"
	HealthFailing  HealthStatus = "failing" // Retries failures in a row
	HealthFailed   HealthStatus = "failed"  // twice as many, so that its service restarts it
)

// Verdict is what one checker last reported about an instance.
type Verdict struct {
	Status HealthStatus `json:"status,omitempty"`
	Reason string       `json:"reason,omitempty"` // why the last check failed
	Output string       `json:"output,omitempty"` // the end of what a failed command printed
	Since  time.Time    `json:"since,omitzero"`   // when the controller recorded Status
}

// Fails reports whether the check has failed often enough to count.
func (v Verdict) Fails() bool { return v.Status == HealthFailing || v.Status == HealthFailed }

// Probed reports whether the instance's CNCI checks it: by its TCP or HTTP check, or by ARP if it
// belongs to a service and has neither.
func (i Instance) Probed() bool {
	return i.Service != "" || i.Spec.Health != nil && i.Spec.Health.Port != 0
}

// ChecksByCommand reports whether the instance's node checks it by a command.
func (i Instance) ChecksByCommand() bool { return i.Spec.Health.RunsCommand() }

// Ready reports whether the instance runs, is to keep running, and passes its checks.
func (i Instance) Ready() bool {
	return i.State == Active && i.Desired == WantActive &&
		(!i.Probed() || i.Probe.Status == HealthPassing) &&
		(!i.ChecksByCommand() || i.Check.Status == HealthPassing)
}

// Unready says why an active instance does not pass its checks, without quoting its program. It is
// empty if the instance passes them, or is not active.
func (i Instance) Unready() string {
	switch {
	case i.State != Active || i.Desired != WantActive || i.Ready():
		return ""
	case i.Probe.Fails():
		return cmp.Or(i.Probe.Reason, "it fails its health check")
	case i.Check.Fails():
		return cmp.Or(i.Check.Reason, "it fails its health check")
	}
	return cmp.Or(i.Check.Reason, i.Probe.Reason, "it has not passed its health check yet")
}

// ReadySince is when a ready instance became ready.
func (i Instance) ReadySince() time.Time {
	since := i.Changed
	for _, t := range []time.Time{i.Probe.Since, i.Check.Since} {
		if t.After(since) {
			since = t
		}
	}
	return since
}
