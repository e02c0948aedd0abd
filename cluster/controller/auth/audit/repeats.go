package audit

import (
	"time"

	"github.com/ciaocloud/ciao/cluster/controller/state"
)

const (
	repeatEvery = time.Hour
	maxRepeats  = 10_000 // kinds of requests that are remembered
)

// repeat is what requests have in common that count as the same.
type repeat struct {
	tenant, user, credential, address, forwarded string
	operation, object, options, result, reason   string
}

// AddRepeating is Add for a request that one command makes again and again, such as a forwarded
// connection. Each is logged, but the same request is stored only once an hour, so that it does not
// push other records out.
func (l *Log) AddRepeating(record Record) { l.add(record, record.Class != state.AuditAnonymous) }

// repeated reports whether the same record has been stored lately, and otherwise remembers it.
func (l *Log) repeated(r Record) bool {
	key := repeat{r.Tenant, r.User, r.Credential, r.Address, r.Forwarded, r.Operation, r.Object, r.Options, r.Result, r.Reason}
	if at, found := l.repeats[key]; found && time.Since(at) < repeatEvery {
		return true
	}
	if len(l.repeats) >= maxRepeats {
		clear(l.repeats) // which only stores some records early
	}
	l.repeats[key] = time.Now()
	return false
}
