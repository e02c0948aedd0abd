// Package instance keeps development VMs: start, stop, edit, clone, delete, list. Package create
// makes new ones, through a [Draft].
//
// There is no daemon. Each running instance has a supervisor, a process that outlives the command
// which started it. It starts QEMU, owns the first QMP monitor, drains the guest's progress channel
// and records how the guest ended. An instance's directory holds everything about it (package
// state), so any process can describe it, whatever died:
//
//   - the supervisor holds a lock (flock) for as long as it lives; QEMU is known by pid and start
//     time;
//   - a command that changes an instance holds the instance's lock; another command fails and says
//     which one holds it;
//   - the state is never stored: it is derived from the record, the supervisor's notes, the locks
//     and the processes (derive).
//
// Guaranteed: a create that fails or is interrupted leaves nothing, unless told to keep the
// instance; a killed one leaves an instance that can be listed and deleted; delete leaves nothing;
// every wait has a deadline, and its error says what was last seen.
package instance
