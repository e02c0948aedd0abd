// Package access decides who may call which operation of the API. It is pure: certificates,
// sessions and API keys are all turned into a [Caller] elsewhere.
package access

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// Caller is an authenticated client of the API. The zero value is anonymous.
type Caller struct {
	Name         string // ann@blue, or the common name of a certificate without a user
	User         string // id of the user, if there is one
	By           cluster.Credential
	CredentialID string // a certificate's serial number, or the id of a session or API key
	Operator     bool
	Roles        map[string]cluster.Role // by tenant id
	Expires      time.Time
}

// RoleIn returns the caller's role in a tenant, or "" for none.
func (c Caller) RoleIn(tenant string) cluster.Role {
	if c.Operator {
		return cluster.RoleOperator
	}
	return c.Roles[tenant]
}
