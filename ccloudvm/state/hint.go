package state

// Hint returns advice about a command on the instance, as the last clause of a message. It returns
// "" if a failure deletes the instance, because the command would then find none.
func (r *Record) Hint(advice string) string {
	if advice == "" || r.Throwaway.Owned() || !r.Complete && r.Failure == "" {
		return ""
	}
	return "; " + advice
}

// LogsHint is the [Record.Hint] that points to the console's log.
func (r *Record) LogsHint() string { return r.Hint("see `ccloudvm logs " + r.Name + "`") }

// remedies has the advice for what a supervisor notes about its guest.
var remedies = map[string]string{
	Panicked:        "`ccloudvm logs` shows its console, and `ccloudvm start` boots it again",
	InternalError:   "`ccloudvm start` boots it again",
	VirtiofsdExited: "run `ccloudvm quit`, and start the VM again",
	HostDiskFull:    "then run `ccloudvm start` to continue",
}

// WithRemedy completes a note of the supervisor.
func (r *Record) WithRemedy(note string) string { return note + r.Hint(remedies[note]) }

// ConsoleHint is the remedy for a guest that has locked its user out.
func ConsoleHint(name string) string {
	return "`ccloudvm console " + name + "` opens a root shell without SSH"
}
