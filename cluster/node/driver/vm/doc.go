// Package vm runs virtual machines in QEMU, each as a user of its own that owns nothing. At most
// one QEMU runs for a machine, it outlives the launcher, and afterwards it is known whether the
// guest shut down, panicked or was killed. Start reading at lifecycle.go and qemu.go; for
// migrations, at migrate_protocol.go.
package vm
