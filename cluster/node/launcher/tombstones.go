package launcher

import "github.com/ciaocloud/ciao/cluster/internal/payload"

// tombstones remembers recently deleted instances, so that a start that arrives after its delete is
// ignored, and so that the controller can ask again for the volumes that they left.
type tombstones struct {
	byInstance map[string]tombstone
	order      []string // oldest first
}

type tombstone struct {
	generation uint64
	volumes    []string // that the instance may have written to
	// the tenant and the descriptions of its volumes, in case they turn out to be strays
	tenant string
	had    []payload.Volume
}

const maxTombstones = 4096

func newTombstones() *tombstones { return &tombstones{byInstance: map[string]tombstone{}} }

func (t *tombstones) add(instance string, generation uint64, volumes []string) {
	if before, found := t.byInstance[instance]; found {
		if volumes == nil {
			volumes = before.volumes
		}
		before.generation, before.volumes = max(before.generation, generation), volumes
		t.byInstance[instance] = before
		return
	}
	if len(t.order) == maxTombstones {
		delete(t.byInstance, t.order[0])
		t.order = t.order[1:]
	}
	t.byInstance[instance] = tombstone{generation: generation, volumes: volumes}
	t.order = append(t.order, instance)
}

// describe notes the tenant and volumes of an instance that has just been added.
func (t *tombstones) describe(r *record) {
	if one := t.byInstance[r.ID]; len(r.Volumes) > 0 {
		one.tenant, one.had = r.Tenant, r.Volumes
		t.byInstance[r.ID] = one
	}
}

// covers says whether that generation of the instance has been deleted.
func (t *tombstones) covers(instance string, generation uint64) bool {
	deleted, found := t.byInstance[instance]
	return found && generation <= deleted.generation
}
