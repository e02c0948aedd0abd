package api

import "github.com/ciaocloud/ciao/cluster"

// Event is something that happened.
type Event = cluster.Event

// Trace is the path of a command to an instance.
type Trace = cluster.Trace

// TraceHop is a daemon on the path.
type TraceHop = cluster.TraceHop
