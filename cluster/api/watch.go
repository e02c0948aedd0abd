package api

import "encoding/json"

// Types of changes at /v1/watch.
const (
	ChangeInstance   = "instance"
	ChangeNode       = "node"
	ChangeCNCI       = "cnci"
	ChangeEvent      = "event"
	ChangeWorkload   = "workload"
	ChangeImage      = "image"
	ChangeVolume     = "volume"
	ChangeSSHKey     = "ssh-key"
	ChangeExternalIP = "external-ip"
	ChangeTenant     = "tenant"
	ChangePool       = "pool"
	ChangeToken      = "token"
	ChangeProgress   = "progress" // of a start; never stored
	ChangeResync     = "resync"   // the client missed changes and has to list everything again
)

// Change is a change of something that the caller may see. After a deletion it only has the id.
// Later versions add types, so a watcher skips those that it does not know.
type Change struct {
	Type     string    `json:"type"`
	Deleted  bool      `json:"deleted,omitempty"`
	ID       string    `json:"id"`
	Instance *Instance `json:"instance,omitempty"`
	Node     *Node     `json:"node,omitempty"`
	CNCI     *CNCI     `json:"cnci,omitempty"`
	Event    *Event    `json:"event,omitempty"`
	Progress *Progress `json:"progress,omitempty"`
	// Object is the resource of every other type: a Volume for ChangeVolume, and so on.
	Object *json.RawMessage `json:"object,omitempty" doc:"the resource of every other type, as GET returns it"`
}

// Progress is how far an instance's start has come. The change's id names the instance.
type Progress struct {
	Step    string `json:"step" doc:"pull, network, create or start"`
	Percent int    `json:"percent" doc:"-1 if unknown"`
	Message string `json:"message"`
}

// Alive is sent at /v1/watch when nothing has changed for a while.
type Alive struct{}
