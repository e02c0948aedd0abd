// Package forward completes QEMU's port forwarding, which reaches only the guest's external
// address.
//
// A static forward is one that the user asked for. QEMU serves it by a hostfwd rule, so it needs
// neither the guest's sshd nor this package. While the guest's server is out of QEMU's reach, as on
// 127.0.0.1 or ::1, a [Forwarder] borrows the host port from QEMU and relays it over SSH. It also
// opens an automatic forward for each port that the guest listens on, from the instance's own
// address. Only the ports that a command selects are also forwarded from [Localhost].
//
// An agent in the guest (templates/ccloudvm/guestd/forward.py) reports the listeners and relays
// UDP. TCP uses SSH's direct-tcpip channels. The guest is not trusted: all that it sends is
// bounded.
//
// Commands talk to the forwarder through a control socket, with [List] and [Hold].
package forward
