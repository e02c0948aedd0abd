package reconciler

import (
	"context"
	"encoding/binary"
	"log/slog"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/ssntp"
)

// order is a frame to be sent.
type order struct {
	operand     ssntp.Operand
	destination string // node or CNCI; empty: the scheduler's rules name the receivers
	body        any    // nil is an empty payload
}

func (r *Reconciler) order(operand ssntp.Operand, destination string, body any) {
	o := order{operand, destination, body}
	if body == nil {
		if r.asked[o] {
			return // one inventory serves all instances of the node
		}
		r.asked[o] = true
	}
	r.orders = append(r.orders, o)
}

// Limits that keep a Place well below the size of a frame.
const (
	maxRequestsPerPlace  = 512
	maxListBytesPerPlace = 256 << 10 // of labels and leaving peers
)

// orderPlaces packs requests into frames.
func (r *Reconciler) orderPlaces(requests []payload.PlacementRequest) {
	for len(requests) > 0 {
		n := packed(requests)
		r.order(ssntp.Place, "", payload.Place{Requests: requests[:n:n]})
		requests = requests[n:]
	}
}

// packed is how many of the requests fit into one frame.
func packed(requests []payload.PlacementRequest) int {
	size := 0
	for n := range requests {
		for key, value := range requests[n].Labels {
			size += len(key) + len(value)
		}
		for _, id := range slices.Concat(requests[n].Leaving, requests[n].Grants, requests[n].GrantNodes) {
			size += len(id)
		}
		if n == maxRequestsPerPlace || n > 0 && size > maxListBytesPerPlace {
			return n
		}
	}
	return len(requests)
}

// sendTimeout bounds how long a full queue may delay the reconciler.
const sendTimeout = time.Second

// send passes all orders to the link. A lost one is sent again when its answer is overdue.
func (r *Reconciler) send(ctx context.Context) {
	orders := r.orders
	r.orders = nil
	clear(r.asked)
	if len(orders) == 0 || r.leads != nil && !r.leads(ctx) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	for _, o := range orders {
		err := r.transmit(ctx, o)
		r.meter.Sent(o.operand, err)
		if err != nil {
			r.log.Warn("cannot send", slog.Any("operand", o.operand), slog.String("destination", o.destination), slog.Any("error", err))
		}
	}
}

func (r *Reconciler) transmit(ctx context.Context, o order) (err error) {
	frame := ssntp.Frame{Operand: o.operand, Trace: traced(o.body)}
	if o.destination != "" {
		if frame.Destination, err = ssntp.ParseID(o.destination); err != nil {
			return err
		}
	}
	if o.operand == ssntp.RequestInventory {
		o.body = payload.RequestInventory{Controller: r.address, SampleEvery: statisticsInterval(len(r.nodes))}
	}
	if o.body != nil {
		if frame.Payload, err = payload.Encode(o.body); err != nil {
			return err
		}
	}
	return r.link.Send(ctx, frame)
}

// traced makes a command traceable through the cluster. The trace has the id of the instance, so
// that one search of the logs finds everything, and the generation as its parent.
func traced(body any) *ssntp.Trace {
	var instance string
	var generation uint64
	switch command := body.(type) {
	case payload.Start:
		instance, generation = command.Instance, command.Generation
	case payload.Stop:
		instance, generation = command.Instance, command.Generation
	case payload.Delete:
		instance, generation = command.Instance, command.Generation
	default:
		return nil
	}
	id, err := ssntp.ParseID(instance)
	if err != nil {
		return nil // the launcher refuses it anyway
	}
	trace := &ssntp.Trace{TraceID: id, Flags: 1}
	binary.BigEndian.PutUint64(trace.ParentID[:], generation)
	return trace
}
