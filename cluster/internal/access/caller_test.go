package access

import (
	"errors"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
)

func holding(blue, green cluster.Role) Caller {
	return Caller{By: cluster.BySession, Roles: map[string]cluster.Role{"blue": blue, "green": green}}
}

var operator = Caller{By: cluster.BySession, Operator: true}

func TestRefusalsNameTheRoleAndWhomToAsk(t *testing.T) {
	for _, test := range []struct {
		caller                  Caller
		operation, tenant, says string
	}{
		{holding("viewer", "owner"), "exec", "blue", "needs the role member, and yours is viewer; ask an owner"},
		{holding("owner", "owner"), "list-instances", "", "needs the role viewer in a tenant"},
		{holding("owner", "owner"), "list-instances", "red", "you have none here; ask an owner"},
		{holding("operator", ""), "list-nodes", "blue", "needs the role operator; ask an operator"},
		{Caller{}, "get-caller", "", "log in"},
		{operator, "read-blob", "", "users cannot call"},
		{operator, "no-such-operation", "", "users cannot call"},
	} {
		err := test.caller.Check(test.operation, test.tenant)
		if !errors.Is(err, cluster.ErrPermission) || !strings.Contains(err.Error(), test.says) {
			t.Errorf("%s in %q: error = %v, want %q", test.operation, test.tenant, err, test.says)
		}
	}
}

func TestRetains(t *testing.T) {
	before := holding("member", "owner")
	for name, test := range map[string]struct {
		before, now Caller
		tenant      string
		want        bool
	}{
		"promoted":                  {before, holding("owner", "owner"), "blue", true},
		"promoted to operator":      {before, operator, "blue", true},
		"demoted":                   {before, holding("viewer", "owner"), "blue", false},
		"demoted elsewhere":         {before, holding("member", ""), "blue", true},
		"demoted, without a tenant": {before, holding("member", ""), "", false},
		"no longer an operator":     {operator, before, "green", false},
	} {
		if got := test.now.Retains(test.before, test.tenant); got != test.want {
			t.Errorf("%s: Retains = %t", name, got)
		}
	}
}
