package ssntp

// Go uses overlapped I/O on Windows, so a socket is treated like a connection without a descriptor.
func (*gatherer) useSocket() {}

func (*gatherer) unread() bool { return false }
