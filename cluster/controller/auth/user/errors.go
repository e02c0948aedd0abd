package user

import (
	"errors"
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
)

// Errors that the API reports with a status of their own.
var (
	// ErrDenied means that a credential is wrong or no longer valid. Its class is ErrPermission.
	ErrDenied = errors.New("denied")
	// ErrThrottled means that there were too many attempts. Its class is ErrUnavailable.
	ErrThrottled = errors.New("throttled")
)

// refusal is an error whose text does not repeat its kind and class.
type refusal struct {
	text        string
	kind, class error
}

func (r *refusal) Error() string { return r.text }

// Unwrap returns the kind and the class.
func (r *refusal) Unwrap() []error { return []error{r.kind, r.class} }

func denied(format string, args ...any) error {
	return &refusal{fmt.Sprintf(format, args...), ErrDenied, cluster.ErrPermission}
}

var (
	errPassword   = denied("the name or password is wrong")
	errSession    = denied("the session has ended; log in again")
	errChallenge  = denied("this log-in took too long or is already complete; enter your password again")
	errInvitation = denied("the invitation has expired, was already used, or was replaced; ask an owner for a new one")
	errAttempts   = &refusal{"too many log-in attempts; try again in a minute", ErrThrottled, cluster.ErrUnavailable}
	errBusy       = fmt.Errorf("%w: too many log-ins are in progress; try again in a few seconds", cluster.ErrUnavailable)
	errNoPassword = fmt.Errorf("%w: this cluster uses single sign-on (web.oidc), so it has no passwords or invitations; "+
		"a user appears at the first log-in, and then needs a role (`ciao update user NAME --role ROLE`)", cluster.ErrConflict)
)
