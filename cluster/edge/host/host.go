// Package host runs the containers of an edge's members in the tenant edge of one member's own
// cluster. It is an ordinary client of that cluster's API. Each asker's containers are in a named
// network of their own, and the tenant's quota bounds all askers together.
//
// A ledger on disk records each placement before the cluster is changed, and decides its outcome.
// The cluster then follows the ledger: at once, or in the sweep if the daemon was killed. Start
// reading at [Host.Place].
package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Config configures a Host. Client and Directory are required.
type Config struct {
	Client    *client.Client // acts for the tenant edge
	Directory string         // of the ledger; it may be relative
	CPUClass  edgeapi.CPUClass
	// DiskFullFile is the path of edgeapi.DiskFullFile.
	DiskFullFile string
	// Machine is what the machine can give to containers. Zero means its processors, and its memory
	// without ReserveMemoryMiB.
	Machine          cluster.Resources
	ReserveMemoryMiB int64
	TimeScale        float64      // multiplies every deadline; default 1
	Logger           *slog.Logger // nil logs nothing
}

// Host implements [edgeapi.LocalHost]. [Host.Run] must run beside it.
type Host struct {
	config Config
	client *client.Client
	ledger *ledger
	locks  wait.Locks
	// step is called after each step that changes the ledger or the cluster. Tests return an error
	// from it to end a call as a kill would.
	step func() error

	mu       sync.Mutex
	tenant   string // id; empty until the controller has answered
	shortage shortage
	readers  map[string]int // open logs, by asker
}

var _ edgeapi.LocalHost = (*Host)(nil)

// New reads the ledger. It does not call the controller.
func New(config Config) (*Host, error) {
	config.CPUClass = cmp.Or(config.CPUClass, edgeapi.Low)
	config.TimeScale = cmp.Or(config.TimeScale, 1)
	config.Logger = cmp.Or(config.Logger, slog.New(slog.DiscardHandler))
	var err error
	if config.Machine == (cluster.Resources{}) {
		if config.Machine, err = measureMachine(config.ReserveMemoryMiB); err != nil {
			return nil, err
		}
	}
	h := &Host{config: config, client: config.Client, readers: map[string]int{}, step: func() error { return nil }}
	h.ledger, err = openLedger(config.Directory, config.Logger)
	return h, err
}

// Hosts reports whether an asker has containers here.
func (h *Host) Hosts(asker string) bool { return h.ledger.hosts(asker) }

// Tenant returns the id of the tenant that holds the containers.
func (h *Host) Tenant(ctx context.Context) (string, error) {
	h.mu.Lock()
	id := h.tenant
	h.mu.Unlock()
	if id != "" {
		return id, nil
	}
	tenant, err := h.client.Tenant(ctx, edgeapi.Tenant)
	if err != nil {
		return "", unavailable(err)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.tenant = tenant.ID
	return tenant.ID, nil
}

func (h *Host) scaled(d time.Duration) time.Duration {
	return time.Duration(float64(d) * h.config.TimeScale)
}

// unavailable hides the class of the cluster's error, which the asker could mistake for an answer
// about its container.
func unavailable(err error) error {
	if err == nil || errors.Is(err, cluster.ErrUnavailable) {
		return err
	}
	return fmt.Errorf("the host's cluster is %w: %s", cluster.ErrUnavailable, err)
}

// lock waits for the lock of that name.
func (h *Host) lock(ctx context.Context, name string) (unlock func(), err error) {
	if unlock, err = h.locks.Lock(ctx, name); err != nil {
		return nil, fmt.Errorf("%w: the host is busy with an earlier request", cluster.ErrUnavailable)
	}
	return unlock, nil
}
