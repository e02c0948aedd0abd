package state

import (
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// Rotation is the only row of Rotations. It exists while the CA is being replaced (ADR 106).
type Rotation struct {
	Certificate []byte               `json:"certificate"` // of the new CA, DER
	CA          string               `json:"ca"`          // its key identifier
	Origin      string               `json:"origin"`      // id of the node that made its key
	Compromised bool                 `json:"compromised,omitempty"`
	Step        cluster.RotationStep `json:"step"`
	Since       time.Time            `json:"since"`             // of Step
	Skipped     []string             `json:"skipped,omitempty"` // ids of nodes that it does not wait for
	// Swept is when it last found credentials to end.
	Swept time.Time `json:"swept,omitzero"`
}

// RotationProgress is how far one machine has come.
type RotationProgress struct {
	Node      string               `json:"node"`
	CA        string               `json:"ca"` // the row counts only for that rotation
	Confirmed bool                 `json:"confirmed,omitempty"`
	Step      cluster.RotationStep `json:"step,omitempty"` // of its files
	// Controller is the last step for which its controller has restarted.
	Controller cluster.RotationStep `json:"controller,omitempty"`
	Problem    string               `json:"problem,omitempty"`
}

// RotationKey is the key of the row of Rotations.
const RotationKey = "ca"

// These tables describe the machines' files, so a restore leaves them out.
var (
	Rotations     = table("rotation", func(Rotation) string { return RotationKey })
	RotationNodes = table("rotation-nodes", func(p RotationProgress) string { return p.Node })
)

// SealingClaim is the claim whose owner is the certs.KeyID of the CA that encrypts the store's
// secrets. A cluster that still has its first CA lacks it.
const SealingClaim = "ca-key"

// PredatesTheft reports whether the store was last sealed with a key that has since been stolen, as
// after the restore of an older backup.
func PredatesTheft(r store.Reader, ca *certs.Authority) bool {
	claim, _ := Claims.Get(r, SealingClaim)
	key, _ := ca.Keys().ByID(claim.Owner)
	return key.Compromised
}

// RotationOf returns the rotation in progress, or zero.
func RotationOf(r store.Reader) Rotation {
	row, _ := Rotations.Get(r, RotationKey)
	return row
}

// ErrRecovering refuses credentials that the thief of the old CA could request.
var ErrRecovering = Conflictf("the cluster is replacing a compromised CA, and refuses this request meanwhile; finish that with `sudo ciao rotate ca` on a controller")

// Recovering reports whether a caller may be a thief, whatever its credential.
func Recovering(r store.Reader, ca *certs.Authority) bool {
	return ca.TrustsCompromised() || RotationOf(r).Compromised
}

// NeedsConfirmation reports whether a CA is replacing a compromised one, and so may sign only for
// machines that an operator has confirmed.
func NeedsConfirmation(r store.Reader, ca *certs.Authority) bool {
	row := RotationOf(r)
	return ca.TrustsCompromised() && !ca.Compromised() || row.Compromised && row.CA == certs.AuthorityID(ca.Certificate)
}

// Progress returns the row of a node, or a new one.
func (o Rotation) Progress(r store.Reader, node string) RotationProgress {
	if p, _ := RotationNodes.Get(r, node); p.CA == o.CA {
		return p
	}
	return RotationProgress{Node: node, CA: o.CA}
}

// Controllers returns the ids of the nodes that need the new key, in the order in which they take
// each step.
func (o Rotation) Controllers(r store.Reader) (ids []string) {
	for c := range Controllers.All(r) {
		if c.Role == cluster.ControllerVoter || c.Role == cluster.ControllerLearner {
			ids = append(ids, c.Node)
		}
	}
	if len(ids) == 0 {
		return []string{o.Origin}
	}
	return ids
}

// Due reports whether a node should take the present step now. Controllers restart for a step, so
// they take it one at a time, and before the other nodes.
func (o Rotation) Due(r store.Reader, node string) bool {
	own := o.Progress(r, node)
	if o.Step == "" || o.Compromised && !own.Confirmed {
		return false
	}
	for _, id := range o.Controllers(r) {
		p := o.Progress(r, id)
		if done := p.Step.Reached(o.Step) && p.Controller.Reached(o.Step); id == node || !done {
			return id == node && !done
		}
	}
	return !own.Step.Reached(o.Step)
}

// Obstacles lists the machines that have not completed the present step. Those that need an
// operator come first.
func (o Rotation) Obstacles(r store.Reader) []cluster.RotationObstacle {
	var stuck, late []cluster.RotationObstacle
	controllers, nodes := o.Controllers(r), slices.Collect(meshNodes(r))
	for _, id := range controllers {
		if !slices.ContainsFunc(nodes, func(n cluster.Node) bool { return n.ID == id }) {
			nodes = append(nodes, cluster.Node{ID: id, State: cluster.NodeMissing})
		}
	}
	for _, n := range nodes {
		p, controller := o.Progress(r, n.ID), slices.Contains(controllers, n.ID)
		missing, list := n.State == cluster.NodeMissing, &stuck
		obstacle := cluster.RotationObstacle{Node: n.ID, Name: NodeName(n)}
		switch {
		case p.Step.Reached(o.Step) && (!controller || p.Controller.Reached(o.Step)),
			!controller && (slices.Contains(o.Skipped, n.ID) || missing && n.Lost()):
			continue
		case missing && controller:
			obstacle.Reason = "it is a controller, and is not connected; start it, or run `ciao demote node " + obstacle.Name + "`"
		case missing:
			obstacle.Reason = "it is not connected; start it, add --skip " + obstacle.Name + " to join it again later, or run `ciao revoke node` if it is gone for good"
		case !slices.Contains(n.Features, cluster.FeatureRotation):
			obstacle.Reason = "its launcher is too old; upgrade ciao there, and repeat `ciao join`"
		case o.Compromised && !p.Confirmed:
			obstacle.Reason, obstacle.Unconfirmed = "an operator has not confirmed it yet", true
		case p.Problem != "":
			obstacle.Reason = p.Problem
		case p.Step.Reached(o.Step):
			obstacle.Reason = "its controller has not restarted yet; see `ciao list controllers`"
		case o.Due(r, n.ID):
			obstacle.Reason = "it has not reported the step; check that it reaches the controllers' API, and see its launcher's log"
		default:
			obstacle.Reason, list = "it waits for its turn", &late
		}
		*list = append(*list, obstacle)
	}
	return append(stuck, late...)
}
