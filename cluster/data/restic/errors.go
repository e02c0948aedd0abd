package restic

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"unicode"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/data/restic/proxy"
	"github.com/ciaocloud/ciao/cluster/data/sandbox"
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

// symptom is a cause of failure that restic may report only as text. Before 0.17 it has one exit
// code for nearly all failures, and no version has codes for S3 or for damage.
type symptom struct {
	cause   error
	remedy  string
	code    int      // since 0.17.1
	phrases []string // in lower case
	final   bool     // retrying cannot help
	unsure  bool     // an outage has the same effect
}

// symptoms are in order of precedence.
var symptoms = []symptom{
	{cause: ErrCertificate, final: true, phrases: []string{"x509: ", "failed to verify certificate"},
		remedy: "the node cannot verify its certificate; check the host name, or give the repository the server's CA certificate"},
	{cause: ErrCertificate, final: true, phrases: []string{"http response to https client", "does not look like a tls handshake"},
		remedy: "it does not speak TLS on that port; check the repository's address"},
	{cause: proxy.ErrRefused, final: true, remedy: "the server redirects to another one; use that server's address, or the bucket's region", phrases: []string{
		"temporary redirect", "permanent redirect", "moved permanently", "using the specified endpoint"}},
	{cause: ErrFull, final: true, remedy: "add space, or delete backups and keep fewer", phrases: []string{
		"no space left on device", "quota exceeded", "quotaexceeded", "exceeded your quota", "cap exceeded", "insufficient storage", "minimum free d"}},
	{cause: ErrCredentials, final: true, remedy: "the server refuses them; check the keys, their permissions on the bucket, and the region", phrases: []string{
		"access denied", "accessdenied", "access key id", "accesskeyid", "signature we calculated", "signaturedoesnotmatch", "403 forbidden", "401 unauthorized",
		"token has expired", "security token", "authorization header is malformed"}},
	{cause: ErrPassword, code: 12, phrases: []string{"wrong password or no key found"},
		remedy: "it does not open the repository; use the password that the repository was created with"},
	{cause: ErrLocked, code: 11, phrases: []string{"repository is already locked"},
		remedy: "another restic is using it; try again when that has finished"},
	{cause: ErrNoRepository, code: 10, final: true, phrases: []string{"bucket does not exist", "config file: stat: the specified key does not exist"},
		remedy: "the server has none at that address; check the bucket and the path"},
	{cause: ErrDamaged, remedy: damage, phrases: []string{
		"ciphertext verification failed", "unexpected file size", "not found in repository", "not found in index", "unknown blob", "not found in snapshot",
		"is damaged", "index is not complete", "packs from index missing", "config file has zero size"}},
	{cause: ErrNoSnapshot, unsure: true, phrases: []string{"no matching id found", "failed to load snapshot", "failed to find snapshot", "loading snapshot"},
		remedy: "choose another backup"},
	{cause: ErrDamaged, unsure: true, final: true, remedy: damage, phrases: []string{
		"key does not exist", "no such file or directory", "file is too short", "unexpected eof", "range is not satisfiable"}},
	{cause: ErrDamaged, unsure: true, remedy: damage, phrases: []string{
		"invalid data returned", "wrong data returned", "does not match", "repository contains errors", "loadindex returned errors"}},
}

const damage = "data in the repository is missing or corrupt; use another backup"

// outages are phrases that indicate a network or server failure. Data that restic could not load
// during one does not count as damaged.
var outages = []string{
	"connection re", "connection closed", "broken pipe", "timeout", "proxyconnect", "bad gateway", "internal error", "internal server error", "unavailable", "request rate", " eof",
}

// diagnosis finds the cause of a failure in what restic and its proxy report.
type diagnosis struct {
	repository *Repository
	stop       context.CancelCauseFunc
	dog        *watchdog
	impatient  bool

	mu          sync.Mutex
	seen        []*symptom
	outage      bool   // a request failed in the network or the server
	last        string // the most informative line
	unreachable error
}

// take reads a line of restic's standard error.
func (d *diagnosis) take(raw []byte) {
	var exit struct{ Message string } // since 0.18, with --json
	line := string(raw)
	if json.Unmarshal(raw, &exit) == nil && exit.Message != "" {
		line = exit.Message
	}
	lower := strings.ToLower(line)
	has := func(phrase string) bool { return strings.Contains(lower, phrase) }
	d.mu.Lock()
	defer d.mu.Unlock()
	retry := has("returned error, retrying")
	if retry || has("fatal: ") || d.last == "" {
		d.last = line
	}
	if retry {
		if d.dog.fail(); d.impatient {
			d.stop(d.failure(""))
		}
	}
	outage := d.repository.address.Directory == "" && slices.ContainsFunc(outages, has)
	d.outage = d.outage || outage
	if has(" " + cachePath + "/") {
		return // a problem of the node, not of the repository
	}
	for i := range symptoms {
		if s := &symptoms[i]; slices.ContainsFunc(s.phrases, has) {
			if !slices.Contains(d.seen, s) {
				d.seen = append(d.seen, s)
			}
			// Other runs create and remove locks and snapshots, so only missing data is conclusive.
			if s.final && retry && (!s.unsure || has("load(<data/") && !outage) {
				d.stop(s.err())
			}
			return
		}
	}
}

func (s *symptom) err() error { return fmt.Errorf("%w: %s", s.cause, s.remedy) }

// unconnected records why the proxy failed to connect.
func (d *diagnosis) unconnected(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.unreachable = err
	if d.dog.fail(); errors.Is(err, proxy.ErrRefused) {
		d.stop(err)
	}
}

// explain returns the error of a run that has failed.
func (d *diagnosis) explain(err error) error {
	exit, exited := errors.AsType[*exec.ExitError](err)
	switch {
	case errors.Is(err, sandbox.ErrOutOfMemory):
		return fmt.Errorf("%w: restic needs more than its %d MiB of memory; keep fewer backups, or use a new repository", cluster.ErrTooLarge, memoryMiB)
	case !exited:
		return err
	case exit.ExitCode() == 3:
		return ErrIncomplete
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := range symptoms {
		s := &symptoms[i]
		if s.unsure && (d.outage || d.unreachable != nil) {
			continue
		}
		if s.code == exit.ExitCode() || slices.Contains(d.seen, s) {
			return s.err()
		}
	}
	return cmp.Or(d.unreachable, d.failure(exit.String()))
}

// stalled returns the error of a run that the watchdog stops.
func (d *diagnosis) stalled(v verdict) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case v == failing && !d.outage && d.unreachable == nil && len(d.seen) > 0:
		return d.seen[0].err()
	case v == failing:
		return cmp.Or(d.unreachable, d.failure(""))
	case v == silent:
		return fmt.Errorf("%w: the S3 server has sent nothing for %s; check the server and try again", ErrStalled, d.dog.limit)
	}
	return fmt.Errorf("%w: restic has made no progress for %s; check the repository's server or mount, and try again", ErrStalled, quietFactor*d.dog.limit)
}

// failure is the error for an unknown cause.
func (d *diagnosis) failure(status string) error {
	return fmt.Errorf("%w: %q; check the repository's server or mount, and try again", ErrFailed, d.repository.excerpt(cmp.Or(d.last, status)))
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
