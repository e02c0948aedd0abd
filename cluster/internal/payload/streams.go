package payload

import (
	"net/netip"

	"github.com/ciaocloud/ciao/cluster"
)

// OpenStream makes the node dial the controller's API and join a stream to an instance (controller
// → agent, netagent). Exactly one of the pointers is set. A node that cannot serve the stream joins
// as well, and says why; so does an older one that knows none of them.
type OpenStream struct {
	Stream     string   `cbor:"1,keyasint"` // id
	Secret     string   `cbor:"2,keyasint"` // proves, once, that the node was asked to join
	Controller string   `cbor:"3,keyasint"` // host:port
	Instance   string   `cbor:"4,keyasint"`
	Logs       *Logs    `cbor:"5,keyasint,omitempty"`
	Exec       *Exec    `cbor:"6,keyasint,omitempty"`
	Console    *Console `cbor:"7,keyasint,omitempty"`

	Signal       *Signal   `cbor:"60,keyasint,omitempty"`
	ExecDetached *ExecWith `cbor:"61,keyasint,omitempty"` // ends once the command has started

	TimedLogs *TimedLogs `cbor:"50,keyasint,omitempty"`
	Copy      *Copy      `cbor:"51,keyasint,omitempty"`
	Forward   *Forward   `cbor:"52,keyasint,omitempty"` // Instance is a CNCI
	ExecWith  *ExecWith  `cbor:"53,keyasint,omitempty"`
	Pull      *Pull      `cbor:"54,keyasint,omitempty"`

	Attach *Attach `cbor:"90,keyasint,omitempty"`
	// in place of a pointer: print the digests of the container's image, one on each line
	ImageDigests bool `cbor:"91,keyasint,omitempty"`
	// in place of a pointer, and without Instance: run the task that the input describes
	Task bool `cbor:"100,keyasint,omitempty"`
	// without Instance
	Ingress *Ingress `cbor:"120,keyasint,omitempty"`
	Folder  *Folder  `cbor:"220,keyasint,omitempty"`
	Tag     *Tag     `cbor:"240,keyasint,omitempty"`
}

// Tag asks which image a node has under a name. The output is a cluster.ImagePin in JSON, which is
// empty if the tenant may use none.
type Tag struct {
	Tenant string `cbor:"1,keyasint"`
	Image  string `cbor:"2,keyasint"`
}

// Folder serves one request of package foldersync on a volume.
type Folder struct {
	Tenant string `cbor:"1,keyasint"`
	Volume Volume `cbor:"2,keyasint"`
	// the paths in the volume that instances mount, or mount something else on
	Mounted []string `cbor:"3,keyasint,omitempty"`
}

// Ingress reaches the node's ingress proxy. Without Service, the stream speaks the protocol of
// package routing, and supersedes any earlier one. With it, the output is the service's newest
// requests, as lines of JSON.
type Ingress struct {
	Service string `cbor:"1,keyasint,omitempty"` // id
	Lines   int    `cbor:"2,keyasint,omitempty"`
}

// Attach connects to the main process of a one-off container that waits for its client.
type Attach struct {
	Width  int `cbor:"1,keyasint,omitempty"` // of the terminal, in characters; 0 is unknown
	Height int `cbor:"2,keyasint,omitempty"`
}

// Pull fetches the container image of the instance's successor. It needs cluster.FeatureEarlyPull.
type Pull struct {
	Tenant string             `cbor:"1,keyasint"`
	Image  string             `cbor:"2,keyasint"`
	Policy cluster.PullPolicy `cbor:"3,keyasint,omitempty"`
	// as in Start
	Pin         cluster.ImagePin `cbor:"220,keyasint,omitzero"`
	PinRequired bool             `cbor:"221,keyasint,omitempty"`
}

// Signal sends a signal to the main process of a container.
type Signal struct {
	Number int `cbor:"1,keyasint"`
}

// TimedLogs is Logs with times. It has its own key, because an older node would ignore new fields
// of Logs and send the wrong lines.
type TimedLogs struct {
	Lines      int   `cbor:"1,keyasint"`
	Follow     bool  `cbor:"2,keyasint"`
	Since      int64 `cbor:"3,keyasint,omitempty"` // Unix time in nanoseconds
	Timestamps bool  `cbor:"4,keyasint,omitempty"` // begin each line with its time
	// include what the node has kept of the instance's removed carriers; an older node has none
	Kept bool `cbor:"210,keyasint,omitempty"`
}

// Copy sends files of an instance as a tar archive, or receives one. See driver.Copy.
type Copy struct {
	Path       string `cbor:"1,keyasint"`
	In         bool   `cbor:"2,keyasint,omitempty"`
	FollowLink bool   `cbor:"3,keyasint,omitempty"`
	Extract    bool   `cbor:"4,keyasint,omitempty"`
	// ids of the volumes that the instance has now; a node is not told when an ended one loses any
	Volumes []string `cbor:"5,keyasint,omitempty"`
}

// Forward opens a TCP connection from a CNCI to the first of the addresses that accepts it.
type Forward struct {
	Addresses []netip.Addr `cbor:"1,keyasint"`
	Port      uint16       `cbor:"2,keyasint"`
}

// Logs reads what an instance printed.
type Logs struct {
	Lines  int  `cbor:"1,keyasint"` // how many of the last lines; negative is all
	Follow bool `cbor:"2,keyasint"` // go on until the instance ends
	// all lines, and an error at the end if some may have been dropped
	Whole bool `cbor:"3,keyasint,omitempty"`
}

// Exec executes a command in an instance.
type Exec struct {
	Command []string `cbor:"1,keyasint"`
	Input   bool     `cbor:"2,keyasint,omitempty"` // there may be input
	TTY     bool     `cbor:"3,keyasint,omitempty"`
	Width   int      `cbor:"4,keyasint,omitempty"` // of the terminal, in characters; 0 is unknown
	Height  int      `cbor:"5,keyasint,omitempty"`
}

// ExecWith is Exec with overrides. It has its own key, because an older node would ignore new
// fields of Exec and run the command as the wrong user.
type ExecWith struct {
	Exec        Exec     `cbor:"1,keyasint"`
	User        string   `cbor:"2,keyasint,omitempty"`
	Directory   string   `cbor:"3,keyasint,omitempty"`
	Environment []string `cbor:"4,keyasint,omitempty"` // NAME=VALUE
}

// Console joins the console of an instance.
type Console struct {
	Takeover bool   `cbor:"1,keyasint,omitempty"` // take the console from its present user
	User     string `cbor:"2,keyasint,omitempty"` // the caller's name, which other users of the console are told
}
