// Package guestd speaks the protocol of ccloudvm's resident process in a guest (ADR 137). Its
// source is templates/ccloudvm/guestd, and package guestos has the typed calls.
//
// The guest is untrusted. A [Session] buffers at most one window for each call, and ends at the
// first violation of the protocol.
//
// # Protocol
//
// The link is any byte stream: a virtio-serial port, an SSH session, or the supervisor's socket. A
// port outlives both of its ends, and may hold part of an earlier session's frame. So a session
// begins with enough zeros to complete any frame, then a magic string and a nonce. guestd drops its
// calls, and answers with the magic string, the nonce and its version.
//
// After that, both sides send frames: a kind (1 byte), a call's number (4), the payload's length
// (2), the payload and a newline. Numbers are big-endian. The newline distinguishes a frame from
// one that zeros have completed.
//
//	O  host   opens a call; the payload is the operation's name
//	I  host   input, which begins with the length (4) of the arguments and the arguments as JSON
//	Z  host   ends the input
//	K  host   sends a signal (4) to the call's process group
//	X  host   abandons the call; its processes continue
//	1  guest  standard output
//	2  guest  standard error
//	R  guest  the reply: a JSON object with a result, or with an error and its code; a space
//	          before it asks for the rest of the input
//	L  guest  the call's process has exited, but its children keep its output open
//	E  guest  ends the call, with its process's wait status (4)
//	C  both   credit: this many more bytes (4) of data may be sent
//	P  both   a ping, and its answer; the number is that of the ping
package guestd
