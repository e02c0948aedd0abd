package state

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Bounds of one step of unfolding, within the store's limits of a transaction.
const (
	unfoldRows  = store.MaxOperations - 8
	unfoldBytes = store.MaxTransactionBytes * 3 / 4
)

// Unfold creates the next instances of a batch, as many as one transaction allows, and reports
// whether there are more. Any controller may do it, because each step reads and writes the row of
// the batch. onMachines is Site.SharedPorts.
func Unfold(tx store.Tx, id string, onMachines bool) (more bool, err error) {
	batch, err := Batches.Get(tx, id)
	if err != nil {
		return false, nil // it is unfolded
	}
	drawn := onMachines || needsAutomaticPorts(batch.Template) && namesHighPorts(tx)
	rows := 1 + len(batch.Volumes)
	if drawn {
		rows++ // its numbers
	}
	end := min(batch.Count, batch.Unfolded+unfoldStep(batch, rows))
	for instance := range batch.Instances(batch.Unfolded) {
		if batch.Unfolded == end {
			break
		}
		if drawn {
			if err := DrawPorts(tx, &instance, onMachines); err != nil {
				return false, err
			}
		}
		if err := errors.Join(Instances.Create(tx, instance), createVolumes(tx, batch, batch.Unfolded)); err != nil {
			return false, err
		}
		batch.Unfolded++
	}
	if batch.Unfolded == batch.Count {
		return false, Batches.Delete(tx, id)
	}
	return true, Batches.Put(tx, batch)
}

// unfoldStep is how many instances of a batch go into one transaction, if each has so many rows.
func unfoldStep(batch cluster.Batch, rows int) int {
	row, err := json.Marshal(batch.Template)
	if err != nil {
		return 1 // Create will report the error
	}
	const more = 4096 // what an instance adds to the template, and its operations
	return max(1, min(unfoldRows, unfoldBytes/(len(row)+more))/rows)
}

// checkUnfolds refuses a batch that Unfold could not write together with one of its instances. Only
// a recipe that JSON has to escape throughout can be that large.
func checkUnfolds(batch cluster.Batch) error {
	if batch.Count == 1 { // its batch is deleted, not written again
		return nil
	}
	const most = store.MaxTransactionBytes/2 - 4<<10
	if row, _ := json.Marshal(batch); len(row) > most { // Create reports an error
		return fmt.Errorf("%w: the workload takes %d KiB in the store, too much for several instances at once; shorten its files, environment or cloud_init, or create one at a time",
			cluster.ErrTooLarge, len(row)>>10)
	}
	return nil
}

// createVolumes stores the volumes that are made with instance i.
func createVolumes(tx store.Tx, batch cluster.Batch, i int) error {
	for v := range batch.VolumesOf(i) {
		if err := Volumes.Create(tx, v); err != nil {
			return err
		}
	}
	return nil
}

// foldedInstances weighs a batch as the instances that are still in it. Each will have its own copy
// of the template, but not of the batch's list of subnets.
func foldedInstances(batch cluster.Batch, _ int64) store.Tally {
	first, _ := batch.Instance(0)
	row, _ := json.Marshal(first) // it was read from JSON
	return store.Tally{Rows: 1, Bytes: int64(len(row))}.Times(batch.Count - batch.Unfolded)
}

// foldedVolumes are the volumes that a tenant's batches have yet to create.
func foldedVolumes(r store.Reader, tenant string) (total store.Tally) {
	for batch := range Batches.By(r, ByTenant, tenant) {
		for v := range batch.VolumesOf(0) {
			row, _ := json.Marshal(v) // it was read from JSON
			total = total.Plus(store.Tally{Rows: 1, Bytes: int64(len(row))}.Times(batch.Count - batch.Unfolded))
		}
	}
	return total
}
