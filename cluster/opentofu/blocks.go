package main

import (
	"errors"
	"sync"
)

// blocks notes what one plan does with each resource, by id. OpenTofu lets two addresses hold one
// resource, as after the import of a renamed block, and deletes it when either address goes.
type blocks struct {
	mu   sync.Mutex
	byID map[string]fate
}

type fate struct {
	reads         int // one for each address
	kept, deleted bool
}

var errTwoAddresses = errors.New("the state has it under two addresses, and this plan would delete it for both; " +
	"run `tofu state rm` with the address that you no longer want, which deletes nothing")

// note adds to a resource's fate, and returns the sum.
func (b *blocks) note(id string, more fate) fate {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.byID == nil {
		b.byID = map[string]fate{}
	}
	f := b.byID[id]
	b.byID[id] = fate{f.reads + more.reads, f.kept || more.kept, f.deleted || more.deleted}
	return b.byID[id]
}

// plan notes the plan of one address, and fails if it contradicts another's.
func (b *blocks) plan(id string, deletes bool) error {
	if f := b.note(id, fate{kept: !deletes, deleted: deletes}); f.reads > 1 && f.kept && f.deleted {
		return errTwoAddresses
	}
	return nil
}
