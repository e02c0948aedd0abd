package restic

import (
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/data/sandbox"
)

// Causes of failures.
var (
	ErrNoRepository = fmt.Errorf("%w: no repository", cluster.ErrInvalid)
	ErrPassword     = withCause(cluster.ErrInvalid, "wrong password", cluster.CausePassword)
	ErrCredentials  = fmt.Errorf("%w: wrong S3 credentials", cluster.ErrInvalid)
	ErrCertificate  = fmt.Errorf("%w: untrusted S3 server", cluster.ErrInvalid)
	ErrFull         = fmt.Errorf("%w: the repository is full", cluster.ErrNoCapacity)
	ErrLocked       = fmt.Errorf("%w: the repository is locked", cluster.ErrConflict)
	ErrStalled      = fmt.Errorf("%w: the repository does not respond", cluster.ErrTimeout)
	ErrFailed       = fmt.Errorf("%w: restic failed", cluster.ErrUnavailable)
	ErrIncomplete   = fmt.Errorf("%w: the backup is incomplete", cluster.ErrConflict)
	ErrDamaged      = withCause(cluster.ErrInvalid, "damaged backup", cluster.CauseDamage)
	ErrNoSnapshot   = withCause(cluster.ErrNotFound, "the backup is no longer in the repository", cluster.CauseDamage)
)

// withCause returns an error whose cause reaches the controller. The outer wrapper makes it
// comparable, for errors.Is.
func withCause(class error, text string, cause cluster.Cause) error {
	return fmt.Errorf("%w", cluster.WithCause(fmt.Errorf("%w: %s", class, text), cause))
}

const maxExcerpt = 200

// excerpt returns the tail of an untrusted text, without secrets and unprintable characters.
func (r *Repository) excerpt(text string) string {
	access := r.settings.Access
	for _, secret := range []string{access.SessionToken, access.SecretAccessKey, access.Password, access.AccessKeyID} {
		if secret != "" {
			text = strings.ReplaceAll(text, secret, "***")
		}
	}
	if _, port, _ := strings.Cut(sandbox.Loopback, ":"); r.address.Loopback() { // restic knows only the proxy's port
		text = strings.ReplaceAll(text, ":"+port, fmt.Sprint(":", r.address.Port))
	} else {
		text = strings.ReplaceAll(text, sandbox.Loopback, "the node's proxy")
	}
	printable := slices.DeleteFunc([]rune(strings.Join(strings.Fields(text), " ")), func(r rune) bool { return !unicode.IsPrint(r) })
	if len(printable) > maxExcerpt {
		return "…" + string(printable[len(printable)-maxExcerpt:])
	}
	return string(printable)
}
