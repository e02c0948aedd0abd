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

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/data/restic/proxy"
	"github.com/ciaocloud/ciao/cluster/node/data/sandbox"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// restic says that a repository "is damaged" or "contains errors" whenever it could not download
// something, so its conclusions are ignored. Damage needs evidence: either data that has arrived is
// wrong, or a complete listing lacks a file. Any other failure is quoted.

// symptom is a cause of failure that restic may report only as text. Before 0.17 it has one exit
// code for nearly all failures, and no version has codes for S3 or for damage.
type symptom struct {
	cause   error
	remedy  string
	code    int      // restic's exit code, since 0.17.1
	phrases []string // in lower case
	final   bool     // retrying cannot help
	quote   bool     // the error includes the server's message
}

// symptoms are in order of precedence.
var symptoms = []symptom{
	{cause: ErrCertificate, final: true, phrases: []string{"x509: ", "failed to verify certificate"},
		remedy: "the node cannot verify its certificate; check the host name, or give the repository the server's CA certificate"},
	{cause: ErrCertificate, final: true, phrases: []string{"http response to https client", "does not look like a tls handshake"},
		remedy: "it does not speak TLS on that port; check the repository's address"},
	{cause: proxy.ErrRefused, final: true, remedy: "the server redirects to another one; use that server's address, or the bucket's region", phrases: []string{
		"temporary redirect", "permanent redirect", "moved permanently", "using the specified endpoint"}},
	{cause: ErrFull, final: true, quote: true, remedy: "add some space, which even deleting needs; to free more, " + purge, phrases: []string{
		"no space left on device", "quota exceeded", "quotaexceeded", "exceeded your quota", "storage cap exceeded", "insufficient storage", "minimum free d"}},
	{cause: ErrFailed, final: true, quote: true, remedy: "raise that limit at the provider, or try again later", phrases: []string{"cap exceeded"}},
	{cause: ErrCredentials, final: true, quote: true, remedy: "check the keys, their permissions on the bucket, the region, and the account's limits", phrases: []string{
		"access denied", "accessdenied", "access key id", "accesskeyid", "signature we calculated", "signaturedoesnotmatch", "403 forbidden", "401 unauthorized",
		"token has expired", "security token", "authorization header is malformed"}},
	{cause: ErrPassword, code: 12, phrases: []string{"wrong password or no key found"},
		remedy: "it does not open the repository; use the password that the repository was created with"},
	{cause: ErrLocked, code: 11, phrases: []string{"repository is already locked"},
		remedy: "another restic is using it; try again when that has finished"},
	{cause: ErrNoRepository, code: 10, final: true, phrases: []string{"bucket does not exist", "config file: stat: the specified key does not exist"},
		remedy: "the server has none at that address; check the bucket and the path"},
	{cause: ErrDamaged, remedy: damage, phrases: []string{
		"ciphertext verification failed", "invalid data returned", "wrong data returned", "returned invalid hash", "decompressing blob",
		"pack id does not match", "unexpected pack id", "unexpected file size", "header size does not match", "pack size does not match", "config file has zero size",
		"not found in repository", "not found in index", "not contained in index", "unknown blob", "not found in snapshot", "overlapping blobs",
		"index is not complete", "packs from index missing"}},
	{cause: ErrDamaged, final: true, remedy: damage, phrases: []string{"file is too short", "restic-file-too-short", "range is not satisfiable"}},
	{cause: ErrNoSnapshot, remedy: otherBackup, phrases: []string{"no matching id found"}},
}

const (
	damage      = "data in the repository is missing or corrupt; use another backup"
	otherBackup = "choose another backup"
	purge       = "delete backups and run `ciao update repository NAME --purge`"

	maxSuspects = 1000
	shortID     = 10 // length of the file ids in restic's messages
)

var (
	// The groups are the operation, the file's kind and id, the mark of a retry, and the reason.
	failedRequest = lazyregexp.New(`^([A-Z][a-z]+)\(<?([a-z]+)/?([0-9a-f]*)[^)]*\) (?:(returned error, retrying) after \S+|failed): (.*)`)
	unlistedPack  = lazyregexp.New(`^pack ([0-9a-f]{10})[0-9a-f]*: does not exist`)
	// errorCount matches the last line of a restore that has continued after errors.
	errorCount = lazyregexp.New(`^Fatal: There were ([0-9]+) errors`)
)

// diagnosis finds the cause of a failure in what restic and its proxy report.
type diagnosis struct {
	repository *Repository
	command    command
	stop       context.CancelCauseFunc
	dog        *watchdog

	mu          sync.Mutex
	seen        map[*symptom]error
	request     string // why the last failed request failed
	line        string // the most informative of the other lines
	suspects    suspects
	unreadLocks int
	unreachable error
}

// message returns the text of a line of restic's standard error, without any leading name of a
// tenant's file.
func message(line []byte) string {
	var m struct { // with --json
		Message string
		Error   struct{ Message string }
	}
	if json.Unmarshal(line, &m) == nil {
		return cmp.Or(m.Message, m.Error.Message)
	}
	text, aboutFile := strings.CutPrefix(string(line), "ignoring error for ")
	if aboutFile {
		_, text, _ = strings.Cut(text, ": ")
	}
	return text
}

// take reads a line of restic's standard error.
func (d *diagnosis) take(raw []byte) {
	line := message(raw)
	d.mu.Lock()
	defer d.mu.Unlock()
	if m := failedRequest.FindStringSubmatch(line); m != nil {
		d.takeRequest(m[1], m[2], m[3], m[5], m[4] != "")
		return
	}
	if m := unlistedPack.FindStringSubmatch(line); m != nil { // restic also says so if the listing has failed
		d.suspects.addPack(m[1])
	}
	summary := strings.Contains(line, "repository contains errors") || errorCount.MatchString(line)
	if d.line == "" || strings.HasPrefix(line, "Fatal: ") && !summary {
		d.line = line
	}
	if s := match(line, d.local() || d.command.access == creates); s != nil {
		d.note(s, line)
	}
}

func (d *diagnosis) local() bool { return d.repository.address.Directory != "" }

// takeRequest records a failed request for a file of the repository.
func (d *diagnosis) takeRequest(operation, kind, id, reason string, retried bool) {
	pack := operation == "Load" && kind == "data"
	if pack && d.local() && strings.HasSuffix(reason, "EOF") { // from a server, it may be a broken connection
		reason = "file is too short"
	}
	s := match(reason, operation == "Save")
	if s == nil || s.cause != ErrDamaged {
		d.request = reason
	} else if kind == "lock" {
		s = nil
	}
	if s != nil {
		d.note(s, reason)
	}
	wanted := kind == "snapshot" && d.command.access == reads && len(id) == shortID &&
		slices.ContainsFunc(d.command.args, func(arg string) bool { return strings.HasPrefix(arg, id) })
	absent := strings.Contains(reason, "key does not exist") || strings.Contains(reason, "no such file or directory")
	switch {
	case pack:
		d.suspects.addPack(id)
	case wanted:
		d.suspects.snapshot = id
	case operation == "Load" && kind == "lock" && !absent:
		d.unreadLocks++ // 0.14 eventually ignores such a lock, and could prune a running backup's data
	}
	if !retried {
		return
	}
	if d.dog.fail(); d.command.impatient || s != nil && s.final || absent && (pack || wanted) || d.unreadLocks >= manyFailures {
		d.stop(d.conclude(0, ""))
	}
}

// match returns the symptom that a text shows, or nil. Only a write shows that a repository is
// full, because providers also have quotas on downloads.
func match(text string, write bool) *symptom {
	text = strings.ToLower(text)
	has := func(phrase string) bool { return strings.Contains(text, phrase) }
	if has(" " + cachePath + "/") {
		return nil // a problem of the node, not of the repository
	}
	harmless := has("<lock/") || has("successful on second attempt")
	for i, s := range symptoms {
		if slices.ContainsFunc(s.phrases, has) && (s.cause != ErrFull || write) && (s.cause != ErrDamaged || !harmless) {
			return &symptoms[i]
		}
	}
	return nil
}

func (d *diagnosis) note(s *symptom, text string) {
	switch {
	case d.seen[s] != nil:
	case s.cause == ErrFull && d.command.purgeable:
		d.seen[s] = fmt.Errorf("%w: add space, or %s", ErrFull, purge)
	case s.quote && !d.local():
		d.seen[s] = fmt.Errorf("%w: %q; %s", s.cause, d.repository.excerpt(text), s.remedy)
	default:
		d.seen[s] = s.err()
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
	case exit.ExitCode() == 3 && d.command.access == appends:
		return ErrIncomplete
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.conclude(exit.ExitCode(), exit.String())
}

// stalled returns the error of a run that the watchdog stops.
func (d *diagnosis) stalled(v verdict) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch v {
	case failing:
		return d.conclude(0, "")
	case silent:
		return fmt.Errorf("%w: the S3 server has sent nothing for %s; check the server and try again", ErrStalled, d.dog.limit)
	}
	return fmt.Errorf("%w: restic has made no progress for %s; check the repository's server or mount, and try again", ErrStalled, quietFactor*d.dog.limit)
}

// conclude returns the best explanation of a failure. code is zero if restic has not exited.
func (d *diagnosis) conclude(code int, status string) error {
	for i := range symptoms {
		if s := &symptoms[i]; d.seen[s] != nil || code != 0 && s.code == code {
			return cmp.Or(d.seen[s], s.err())
		}
	}
	return cmp.Or[error](d.unreachable, &unexplained{d.failure(cmp.Or(d.request, d.line, status)), d.suspects})
}

// trouble returns the error of the last failed request, or nil.
func (d *diagnosis) trouble() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.request == "" {
		return nil
	}
	return cmp.Or(d.unreachable, d.failure(d.request))
}

func (d *diagnosis) failure(text string) error {
	return fmt.Errorf("%w: %q; check the repository's server or mount, and try again", ErrFailed, d.repository.excerpt(text))
}

// suspects are the short ids of files that a command needed, and did not get.
type suspects struct {
	packs    []string
	snapshot string
}

func (s *suspects) addPack(id string) {
	if len(id) == shortID && len(s.packs) < maxSuspects && !slices.Contains(s.packs, id) {
		s.packs = append(s.packs, id)
	}
}

// unexplained is a failure without a known symptom.
type unexplained struct {
	error
	suspects
}

func (u *unexplained) Unwrap() error { return u.error }

// investigate turns an unexplained failure into ErrDamaged or ErrNoSnapshot if a listing confirms
// that a needed file is missing. A 404 is no proof: a gateway may send it while the server behind
// it is down.
func (r *Repository) investigate(ctx context.Context, failure error) error {
	lacks := func(kind string, ids ...string) bool {
		found, err := r.count(ctx, kind, ids)
		return err == nil && found < len(ids)
	}
	switch u, ok := errors.AsType[*unexplained](failure); {
	case ok && u.snapshot != "" && lacks("snapshots", u.snapshot):
		return fmt.Errorf("%w: %s", ErrNoSnapshot, otherBackup)
	case ok && lacks("packs", u.packs...):
		return fmt.Errorf("%w: %s", ErrDamaged, damage)
	}
	return failure
}
