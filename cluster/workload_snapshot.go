package cluster

import (
	"cmp"
	"time"
)

// SnapshotOptions say how snapshots and backups copy a running instance.
type SnapshotOptions struct {
	Before     []string `json:"before,omitempty" maxItems:"64" doc:"container, process: command that runs in the instance before it is paused; if it fails or takes more than 6 hours, the copy fails"`
	After      []string `json:"after,omitempty" maxItems:"64" doc:"container, process: command that runs after the pause, for at most 5 minutes, even if the copy failed; its own failure is a warning"`
	MaxPause   Duration `json:"max_pause,omitempty" doc:"the copy fails rather than pause the instance for longer, from 100ms to 1h; 30s by default"`
	Pause      *bool    `json:"pause,omitempty" doc:"container, process: false copies without a pause, so only files that do not change between before and after, such as a dump, are reliable; true by default"`
	GuestAgent bool     `json:"guest_agent,omitempty" doc:"vm: freeze its file systems through the QEMU guest agent"`
}

const (
	defaultMaxPause = Duration(30 * time.Second)
	minMaxPause     = Duration(100 * time.Millisecond)
	maxMaxPause     = Duration(time.Hour)
)

// PauseLimit returns MaxPause, or its default.
func (o SnapshotOptions) PauseLimit() time.Duration {
	return time.Duration(cmp.Or(o.MaxPause, defaultMaxPause))
}

// Pauses reports whether a copy pauses the instance.
func (o SnapshotOptions) Pauses() bool { return o.Pause == nil || *o.Pause }

func (o SnapshotOptions) validate(kind Kind, problems *Problems) {
	const onlyAgent = "is for containers and processes; a virtual machine can use guest_agent: true"
	for _, hook := range []struct {
		key     string
		command []string
	}{{"snapshot.before", o.Before}, {"snapshot.after", o.After}} {
		switch {
		case len(hook.command) == 0:
		case kind == KindVM:
			problems.Add(hook.key, onlyAgent)
		default:
			problems.AddIf(hook.command[0] == "", hook.key, "names no program")
			validateArguments(hook.key, hook.command, problems)
		}
	}
	problems.AddIf(!o.Pauses() && kind == KindVM, "snapshot.pause", "is for containers and processes; a virtual machine is always paused briefly")
	problems.AddIf(!o.Pauses() && o.MaxPause != 0, "snapshot.max_pause", "has no effect with pause: false; remove one of the two")
	problems.AddIf(o.MaxPause != 0 && (o.MaxPause < minMaxPause || o.MaxPause > maxMaxPause), "snapshot.max_pause", "must be from %s to %s", minMaxPause, maxMaxPause)
	problems.AddIf(o.GuestAgent && kind != KindVM, "snapshot.guest_agent", "is for virtual machines; use before and after")
}
