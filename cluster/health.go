package cluster

import (
	"cmp"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// Health is a workload's health check: a TCP connection to Port, an HTTP request for Path on it, or
// a command inside the instance.
type Health struct {
	Port        int               `json:"port,omitempty" doc:"a TCP port that must accept connections"`
	Path        string            `json:"path,omitempty" doc:"with port: an HTTP GET of this path must return a status from 200 to 399"`
	Headers     map[string]string `json:"headers,omitempty" doc:"with path: headers of the request, such as Host; at most 16, and 1 KiB in all"`
	Command     []string          `json:"command,omitempty" maxItems:"256" doc:"container, process: a command that must exit with code 0"`
	FromImage   bool              `json:"from_image,omitempty" doc:"container: run the HEALTHCHECK of its image, with the image's timing unless other keys say otherwise; it passes if the image has none"`
	Interval    Duration          `json:"interval,omitempty" doc:"time between checks, 1s to 24h; it is at most 1s until the first success; 5s by default"`
	Timeout     Duration          `json:"timeout,omitempty" doc:"time that one check may take, up to 10m; 3s by default"`
	Retries     int               `json:"retries,omitempty" doc:"failures in a row after which the instance is not ready, 1 to 1000; 3 by default"`
	StartPeriod Duration          `json:"start_period,omitempty" doc:"time after a start in which failures before the first success do not count, up to 24h; 0s by default"`
	NoRestart   bool              `json:"no_restart,omitempty" doc:"its service does not restart an instance that keeps failing"`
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
	maxHealthHeaders      = 16
	maxHealthHeaderBytes  = 1024 // of all names and values; a CNCI gets them once for each instance
)

// WithDefaults returns the check with its defaults; h may be nil.
func (h *Health) WithDefaults() (filled Health) {
	if h != nil {
		filled = *h
	}
	if len(filled.Headers) == 0 {
		filled.Headers = nil
	}
	filled.Interval = cmp.Or(filled.Interval, DefaultHealthInterval)
	filled.Timeout = cmp.Or(filled.Timeout, DefaultHealthTimeout)
	filled.Retries = cmp.Or(filled.Retries, DefaultHealthRetries)
	return filled
}

// RunsCommand reports whether the node makes the check, by a command; h may be nil.
func (h *Health) RunsCommand() bool { return h != nil && (len(h.Command) > 0 || h.FromImage) }

// Explicit reports whether the workload defines the check itself, and so says when its program
// works. The image may have no check. h may be nil.
func (h *Health) Explicit() bool { return h != nil && !h.FromImage }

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
	problems.AddIf(len(h.Headers) > 0 && h.Path == "", "health.headers", "are for HTTP checks; give port and path, too")
	validateHeaders(h.Headers, problems)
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

var (
	headerName  = lazyregexp.New("^[A-Za-z0-9!#$%&'*+.^_`|~-]+$") // a token of RFC 9110
	headerValue = lazyregexp.New(`^[\t -~]*$`)
	hostHeader  = lazyregexp.New(`^([A-Za-z0-9._~-]+|\[[0-9A-Fa-f:.]+\])(:\d{1,5})?$`)
)

// framingHeaders determine where a request ends, or what follows it on the connection.
var framingHeaders = []string{"connection", "content-length", "transfer-encoding", "upgrade"}

// validateHeaders never quotes a value, which may be a token.
func validateHeaders(headers map[string]string, problems *Problems) {
	const key = "health.headers"
	size := 0
	for name, value := range headers {
		size += len(name) + len(value)
	}
	if len(headers) > maxHealthHeaders || size > maxHealthHeaderBytes {
		problems.Add(key, "must be at most %d headers, with at most %d bytes of names and values", maxHealthHeaders, maxHealthHeaderBytes)
		return
	}
	seen := map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(headers)) {
		lower := strings.ToLower(name)
		switch {
		case !headerName.MatchString(name):
			problems.Add(key, "%.40q is not a header name; use letters, digits and hyphens", name)
		case seen[lower]:
			problems.Add(key, "%s is given twice, because header names ignore case; remove one", name)
		case slices.Contains(framingHeaders, lower):
			problems.Add(key, "%s cannot be set, because a check is one request without a body; remove it", name)
		case !headerValue.MatchString(headers[name]):
			problems.Add(key, "the value of %s must be one line of printable ASCII", name)
		case lower == "host" && !hostHeader.MatchString(headers[name]):
			problems.Add(key, "%s must be a host name or an address, with an optional port, such as shop.example.com", name)
		}
		seen[lower] = true
	}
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
	Cause  Cause        `json:"cause,omitempty"`  // of Reason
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
	return i.State == Active && i.Desired == WantActive && !i.Departing && !i.Member.Sidelined &&
		(!i.Probed() || i.Probe.Status == HealthPassing) &&
		(!i.ChecksByCommand() || i.Check.Status == HealthPassing)
}

// Unready says why an active instance does not pass its checks, without quoting its program. It is
// empty if the instance passes them, or is not active.
func (i Instance) Unready() string {
	switch {
	case i.State != Active || i.Desired != WantActive || i.Ready():
		return ""
	case i.Departing:
		return "it is moving to another node"
	case i.Member.Sidelined:
		return "other instances have taken its place, because its node has a fault"
	case i.Probe.Fails():
		return cmp.Or(i.Probe.Reason, "it fails its health check")
	case i.Check.Fails():
		return cmp.Or(i.Check.Reason, "it fails its health check")
	case !i.ChecksByCommand() && (i.Spec.Health == nil || i.Spec.Health.Port == 0):
		return cmp.Or(i.Probe.Reason, "it is not reachable on the network yet")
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
