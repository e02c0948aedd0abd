package drivertest

import (
	"context"
	"slices"
	"sync"
)

// Namespaces stands for the network namespaces of CNCIs, which are only names here: agents run in
// the test's own. The zero value is ready.
type Namespaces struct{ names sync.Map }

// Create implements cnci.Namespaces.
func (n *Namespaces) Create(_ context.Context, id string) (string, error) {
	n.names.Store(id, true)
	return "", nil
}

// Remove implements cnci.Namespaces.
func (n *Namespaces) Remove(_ context.Context, id string) error {
	n.names.Delete(id)
	return nil
}

// List implements cnci.Namespaces.
func (n *Namespaces) List(context.Context) (ids []string, err error) {
	for id := range n.names.Range {
		ids = append(ids, id.(string))
	}
	slices.Sort(ids)
	return ids, nil
}
