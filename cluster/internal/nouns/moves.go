package nouns

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// Moves take instances, volumes and snapshots to other nodes, and volumes to another storage.
var Moves = Noun[api.Move]{
	Plural:  "moves",
	Name:    func(m api.Move) string { return m.ID },
	Tenant:  func(m api.Move) string { return m.Tenant },
	Order:   func(a, b api.Move) int { return cmp.Or(a.Created.Compare(b.Created), cmp.Compare(a.ID, b.ID)) },
	Columns: "name, phase, from node, to node, progress, age, id, reason",
	Details: "name, phase, reason, from node, to node, includes, live, evacuation, bandwidth, progress, attempts, warnings, " +
		"tenant, created, finished, id, sent, pause",
	Optional: "live, evacuation, bandwidth, progress, warnings, finished, sent, pause",
	Values: map[string]func(api.Move) string{
		"from node": func(m api.Move) string { return m.From },
		"to node": func(m api.Move) string {
			if m.Storage != "" {
				return "(storage " + string(m.Storage) + ")"
			}
			return m.To
		},
		"includes":   moveSet,
		"live":       func(m api.Move) string { return Yes(m.Live) },
		"evacuation": func(m api.Move) string { return Yes(m.Evacuation) },
		"bandwidth": func(m api.Move) string {
			if m.Options.Bandwidth == 0 {
				return ""
			}
			return Size(m.Options.Bandwidth) + "/s"
		},
		"reason": func(m api.Move) string {
			if m.Cancelling && !m.Phase.Ended() {
				return "it is being cancelled"
			}
			return m.Reason
		},
		"progress": MoveProgress,
		"warnings": func(m api.Move) string { return strings.Join(m.Warnings, "; ") },
		"sent":     func(m api.Move) string { return Size(m.Sent) },
		"pause":    func(m api.Move) string { return pauseText(m.Pause) },
		"age":      func(m api.Move) string { return Age(m.Created) },
	},
	List: (*client.Client).Moves,
	Get:  (*client.Client).Move,

	Attention: func(m api.Move) *cluster.Concern { return m.Attention },
}

// MoveProgress formats the step, the bytes and the time left of a move that is sending data. It is
// empty for any other move.
func MoveProgress(m api.Move) string {
	if m.Phase != cluster.MoveCopying && m.Phase != cluster.MoveFinishing {
		return ""
	}
	var parts []string
	p := m.Progress
	if p.Step != "" {
		parts = append(parts, p.Step)
	}
	switch {
	case p.Total > 0:
		parts = append(parts, cmp.Or(Size(p.Done), "0 B")+" of "+Size(max(p.Done, p.Total)))
	case p.Done > 0:
		parts = append(parts, Size(p.Done))
	}
	if m.Left > 0 {
		parts = append(parts, oneUnit(max(time.Second, time.Duration(m.Left)))+" left")
	}
	return strings.Join(parts, ", ")
}

// ParseBandwidth reads bytes per second, such as 50MiB or 50MiB/s.
func ParseBandwidth(text string) (int64, error) {
	return terminal.Size(strings.TrimSuffix(text, "/s"), "")
}

// ParsePause reads the longest pause of a move.
func ParsePause(text string) (pause cluster.Duration, err error) {
	if pause.UnmarshalText([]byte(text)) != nil || pause <= 0 {
		return 0, fmt.Errorf("%q is not a positive duration, such as 10s or 2m", text)
	}
	return pause, nil
}

// moveSet lists everything that a move takes.
func moveSet(m api.Move) string {
	var parts []string
	for _, id := range m.Instances {
		parts = append(parts, "instance "+id)
	}
	for _, id := range m.Volumes {
		parts = append(parts, "volume "+id)
	}
	switch n := len(m.Snapshots); {
	case n == 1:
		parts = append(parts, "1 snapshot")
	case n > 1:
		parts = append(parts, fmt.Sprintf("%d snapshots", n))
	}
	return strings.Join(parts, ", ")
}

// orMoving replaces an empty reason while a resource has an unfinished move.
func orMoving(reason, move string) string {
	if reason == "" && move != "" {
		return "it is moving to another node or storage"
	}
	return reason
}
