package instance

// Hint returns advice about a command on the instance, as the last clause of a message. It returns
// "" if a failure deletes the instance, because the command would then find none.
func (r *Record) Hint(advice string) string {
	if advice == "" || r.Throwaway.owned() || !r.Complete && r.Failure == "" {
		return ""
	}
	return "; " + advice
}

// Hint is [Record.Hint] for the instance with that name.
func (m *Manager) Hint(name, advice string) string {
	r, err := m.load(name)
	if err != nil {
		return ""
	}
	return r.Hint(advice)
}

func (r *Record) logsHint() string { return r.Hint("see `ccloudvm logs " + r.Name + "`") }

const virtiofsdExited = "virtiofsd has exited, so a mount hangs"

// remedies has the advice for what a supervisor notes about its guest.
var remedies = map[string]string{
	panicked:        "`ccloudvm logs` shows its console, and `ccloudvm start` boots it again",
	internalError:   "`ccloudvm start` boots it again",
	virtiofsdExited: "run `ccloudvm quit`, and start the VM again",
	hostDiskFull:    "then run `ccloudvm start` to continue",
}

// withRemedy completes a note of the supervisor.
func (r *Record) withRemedy(note string) string { return note + r.Hint(remedies[note]) }
