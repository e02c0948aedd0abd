package api

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// ChangeSecurityGroup is the type of a security group's changes, and its kind in plans.
const ChangeSecurityGroup = "security-group"

// SecurityGroup says who may connect to its members, and where they may connect.
type SecurityGroup struct {
	ID     string `json:"id" doc:"UUID"`
	Name   string `json:"name"`
	Tenant string `json:"tenant" doc:"id of its owner"`
	PutSecurityGroup
	Members int       `json:"members" doc:"number of instances in it"`
	Created time.Time `json:"created"`
	Changed time.Time `json:"changed"`

	MemberNames []string `json:"member_names,omitempty" doc:"names of up to 100 members; only in the response for one group"`
}

// PutSecurityGroup creates a security group, or replaces its rules.
type PutSecurityGroup struct {
	Project  string        `json:"project,omitempty" maxLength:"63" doc:"the project that it belongs to"`
	Inbound  cluster.Rules `json:"inbound,omitzero" required:"false" null:"refused" doc:"who may connect to its members: a list of rules, or none; absent does not restrict them"`
	Outbound cluster.Rules `json:"outbound,omitzero" required:"false" null:"refused" doc:"where its members may connect: a list of rules, or none; absent does not restrict them"`
}

// ConnectionExplanation says whether security groups allow a connection, and why.
type ConnectionExplanation struct {
	Allowed bool                `json:"allowed" doc:"for all pairs of instances"`
	Pairs   []ConnectionVerdict `json:"pairs" nullable:"false" doc:"one for each different outcome, if an end is a service"`
}

// ConnectionVerdict explains the connections between two ends.
type ConnectionVerdict struct {
	From     string           `json:"from" doc:"name of an instance, or an outside address"`
	To       string           `json:"to" doc:"the same"`
	Allowed  bool             `json:"allowed"`
	Reason   string           `json:"reason" doc:"the rules that allow it, or the group that lacks one, with the remedy"`
	Outbound DirectionVerdict `json:"outbound" doc:"of the sender"`
	Inbound  DirectionVerdict `json:"inbound" doc:"of the receiver"`
}

// DirectionVerdict is the judgement of one end's groups.
type DirectionVerdict struct {
	Allowed     bool          `json:"allowed"`
	Restricting []string      `json:"restricting,omitempty" doc:"its groups that name this direction; without any, it is open"`
	Group       string        `json:"group,omitempty" doc:"the group whose rule allows the connection"`
	Rule        *cluster.Rule `json:"rule,omitempty"`
}
