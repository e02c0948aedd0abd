package cnci

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/ssntp"
)

// Link sends frames to the cluster; *ssntp.Client implements it.
type Link interface {
	Send(ctx context.Context, frame ssntp.Frame) error
}

// Config configures an agent.
type Config struct {
	Instance  string // id of the CNCI
	Directory string // for the newest wanted state; made if necessary
	Network   network.CNCINetwork
	Facts     network.CNCIFacts // facts that are known before the first state arrives
	Link      Link
	// destinations that tenants must not reach, in addition to the underlay
	Blocked []netip.Prefix
	// DialMember connects to the machine's member of an edge, which sends network.Exceptions; nil
	// if the machine is not a member.
	DialMember func(context.Context) (net.Conn, error)
	Log        *slog.Logger // nil logs nothing
	// Prober makes the health checks; nil lets every endpoint pass without one.
	Prober Prober
}

// Limits of waiting.
const (
	repairEvery = time.Minute
	applyLimit  = time.Minute
	reportLimit = 10 * time.Second
	firstRetry  = time.Second
	lastRetry   = 30 * time.Second
)

// Agent is the agent of one CNCI. Connected and Receive may be called from any goroutine, also
// before Run.
type Agent struct {
	config Config
	wake   chan struct{} // signals that there is something to do
	member memberLink
	probes *probes

	mu       sync.Mutex
	received *payload.CNCI // the newest state that Run has not seen
	report   bool          // a report is due
	linked   bool          // the agent has connected since the last report

	// The fields below belong to Run.
	next    *payload.CNCI // a newer state that is not stored yet; nil if there is none
	wanted  *payload.CNCI // the newest stored state
	applied uint64        // revision of the newest applied state
	facts   network.CNCIFacts
	problem string
	retry   time.Duration // until the next attempt; zero if nothing has failed
	repair  *time.Timer   // for the next attempt or repair

	exceptions *network.Exceptions // the member's newest, which may be for another tenant
}

// New makes an agent; Run starts it.
func New(config Config) *Agent {
	config.Log = cmp.Or(config.Log, slog.New(slog.DiscardHandler))
	return &Agent{config: config, probes: newProbes(config), repair: time.NewTimer(repairEvery), facts: config.Facts, wake: make(chan struct{}, 1), member: memberLink{received: make(chan *network.Exceptions)}}
}

// Connected tells the agent that it is connected, for the first time or again, so that it reports
// its state. It never blocks.
func (a *Agent) Connected() {
	a.mu.Lock()
	a.linked = true
	a.mu.Unlock()
	a.post(nil)
}

// Receive takes a frame from the link. It never blocks. It logs and drops frames that do not
// concern a CNCI.
func (a *Agent) Receive(frame ssntp.Frame) {
	if frame.Operand != ssntp.Configure {
		a.config.Log.Warn("dropped a frame that does not concern a CNCI", "operand", frame.Operand)
		return
	}
	configure, err := payload.Decode[payload.Configure](frame.Payload)
	if err != nil {
		a.config.Log.Warn("dropped an unreadable wanted state", "err", err)
		return
	}
	if configure.CNCI != nil {
		a.post(configure.CNCI)
	}
}

// post tells Run that a report is due, and passes on a state if it is the newest.
func (a *Agent) post(state *payload.CNCI) {
	a.mu.Lock()
	if state != nil && (a.received == nil || state.Revision > a.received.Revision) {
		a.received = state
	}
	a.report = true
	a.mu.Unlock()
	select {
	case a.wake <- struct{}{}:
	default:
	}
}

func (a *Agent) take() (state *payload.CNCI, report bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	state, report = a.received, a.report
	a.received, a.report = nil, false
	return state, report
}

// hasLinked says whether the agent has connected since the last call.
func (a *Agent) hasLinked() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	linked := a.linked
	a.linked = false
	return linked
}
