// Package watch makes file watchers in a guest see the changes that the host makes in mounted
// directories. ADR 27 has the design.
//
// A [Relay] watches each directory tree with inotify on the host, and runs the agent
// templates/ccloudvm/guestd/watch.py in the guest. The agent pins the watched paths, so that
// inotify works on them at all, and raises an event for each change with a system call that changes
// nothing.
//
// # Protocol
//
// The agent reads requests of the form "NUMBER VERB VALUE PATH", each ended by a NUL byte. NUMBER
// names one mount, and is never used again after that was unmounted.
//
//	add     follow the mount whose tag is PATH
//	remove  stop following it
//	end     the batch is complete; VALUE is 1 if another one follows at once
//	PE      a change: P is a pin, E an event, and VALUE the owner's uid (see type change)
//
// It writes lines of the form "WORD NUMBER": absent, mounted, unmounted, and done after each batch.
package watch
