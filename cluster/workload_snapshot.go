package cluster

// SnapshotOptions say how snapshots and backups copy a running instance.
type SnapshotOptions struct {
	Before     []string `json:"before,omitempty" maxItems:"64" doc:"container, process: command that runs in the instance before it is paused; if it fails, so does the copy"`
	After      []string `json:"after,omitempty" maxItems:"64" doc:"container, process: command that runs afterwards, even if the copy failed"`
	MaxPause   Duration `json:"max_pause,omitempty" doc:"the copy fails rather than pause the instance for longer; 30s by default"`
	Pause      *bool    `json:"pause,omitempty" doc:"container, process: false reads the live files between the two commands"`
	GuestAgent bool     `json:"guest_agent,omitempty" doc:"vm: freeze its file systems through the QEMU guest agent"`
}
