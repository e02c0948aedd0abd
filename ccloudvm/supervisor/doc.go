// Package supervisor is the process that accompanies a running instance, and outlives the command
// that started it. It starts QEMU, owns its first monitor, records how the guest ended, and runs
// the services that the guest needs from the host: ports, file events, networks and the egress
// proxy.
package supervisor
