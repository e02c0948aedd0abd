// Package cnci is the agent of a CNCI: it gives one tenant subnet its gateway, DHCP, DNS and NAT,
// as the controller wants them. An older state never replaces a newer one, and after a restart the
// agent first applies the state that it stored, without the controller. Start reading at
// [Agent.Run].
package cnci
