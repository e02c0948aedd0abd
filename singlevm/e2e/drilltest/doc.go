// Package drilltest has the outage drill: a site on three machines meets partial faults during
// everyday operations, and a client outside judges whether it heals, or its owner is told why not.
package drilltest
