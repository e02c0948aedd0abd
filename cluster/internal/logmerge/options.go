package logmerge

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/stream"
)

// Options say which lines are printed, and where.
type Options struct {
	client.Logs
	Out io.Writer
	// Warn receives the problems that do not end the logs, one at a time.
	Warn func(text string)
	// End, if it is closed while the logs are followed, makes Print read them once more and return.
	End <-chan struct{}
	// Format, if set, returns the text of a line with its line feed, or "" to skip it. It is called
	// concurrently. instance is a name, padded to the length of the longest.
	Format func(instance string, line client.LogLine) string
	// Backlog, if set, keeps only the newest of the lines that exist at the start, and so needs no
	// temporary file.
	Backlog *Backlog

	// Previous includes what nodes have kept of replaced instances. The sources must be [Listed].
	Previous bool
	// JSON prints a [Record] on each line.
	JSON bool
	// Tenants puts the tenant's name before each instance's.
	Tenants bool
	// Cursor, if set, says where each log continues, and records what has been printed. It needs
	// Previous. Lines are then sorted only within small batches.
	Cursor *CursorFile
}

// Backlog bounds a number of lines.
type Backlog struct {
	Lines, Bytes int
	// Cut is set before the first line is printed, if older ones were left out.
	Cut bool
}

// Record is a line of a log as JSON. Invalid UTF-8 in it is replaced by U+FFFD.
type Record struct {
	Time       string `json:"time"`
	Tenant     string `json:"tenant"`
	Project    string `json:"project,omitempty"`
	Service    string `json:"service,omitempty"`
	Job        string `json:"job,omitempty"`
	Instance   string `json:"instance"`
	InstanceID string `json:"instance_id"`
	Message    string `json:"message"`
}

func (o Options) nameOf(l api.Log) string {
	if o.Tenants {
		return l.TenantName + "/" + l.Name
	}
	return l.Name
}

func (o Options) format(l api.Log, width int, line client.LogLine) string {
	if o.JSON {
		var text strings.Builder
		encoder := json.NewEncoder(&text)
		encoder.SetEscapeHTML(false)
		at := strings.TrimSpace(line.Time.Format(stream.Timestamp))
		_ = encoder.Encode(Record{at, l.TenantName, l.Project, l.Service, l.Job, l.Name, l.Instance, strings.TrimSuffix(line.Text, "\r")})
		return text.String()
	}
	instance := fmt.Sprintf("%-*s", width, o.nameOf(l))
	switch {
	case o.Format != nil:
		return o.Format(instance, line)
	case o.Timestamps:
		return instance + " | " + line.Time.Format(stream.Timestamp) + line.Text + "\n"
	}
	return instance + " | " + line.Text + "\n"
}
