package edge

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/internal/wait"
)

// fakeHost keeps the contract of edgeapi.Host in memory. It acts even if the caller has given up.
// The image "bad" fails, "slow" takes a minute to start, "endless" never does, and "db" has a
// VOLUME.
type fakeHost struct {
	node      *node
	memoryMiB int64
	class     edgeapi.CPUClass
	refusal   *edgeapi.Refusal // for every placement, whatever it offers

	guests  []guest
	decided map[string]error // by placement
}

type guest struct {
	edgeapi.Container
	asker, placement string
	created          time.Time
}

// call runs f between two steps.
func (h *fakeHost) call(name string, f func() error) error {
	if err := h.node.step("before " + name); err != nil {
		return err
	}
	h.node.world.mu.Lock()
	result := f()
	h.node.world.mu.Unlock()
	if err := h.node.step("after " + name); err != nil {
		return err
	}
	return result
}

func (h *fakeHost) free() int64 {
	free := h.memoryMiB
	for _, g := range h.guests {
		free -= g.MemoryMiB
	}
	return free
}

func (h *fakeHost) Offer(context.Context) (edgeapi.Offer, error) {
	h.node.world.mu.Lock()
	defer h.node.world.mu.Unlock()
	return edgeapi.Offer{Free: cluster.Resources{CPU: 64 * cluster.VCPU, MemoryMiB: h.free()}, CPUClass: h.class}, nil
}

func (h *fakeHost) Place(_ context.Context, asker string, p edgeapi.Placement) error {
	return h.call("Place", func() error {
		if _, seen := h.decided[p.ID]; !seen {
			h.decided[p.ID] = h.decide(asker, p)
		}
		return h.decided[p.ID]
	})
}

func (h *fakeHost) decide(asker string, p edgeapi.Placement) error {
	if h.refusal != nil {
		return h.refusal
	}
	if int64(group(p.Containers).need().MemoryMiB) > h.free() {
		return &edgeapi.Refusal{Reason: "full"}
	}
	for _, c := range p.Containers {
		h.checkStart(asker, p.ID, c.Name)
		h.guests = append(h.guests, guest{c, asker, p.ID, time.Now()})
	}
	return nil
}

// checkStart holds the two promises: no container runs twice, and none is forgotten.
func (h *fakeHost) checkStart(asker, placement, name string) {
	w := h.node.world
	dir := w.nodes[slices.IndexFunc(w.nodes, func(n *node) bool { return n.id == asker })].dir
	stored := must(readFile[records](dir, recordsFile))
	recordOf := func(placement string) []record {
		return stored.where(func(r record) bool { return r.Placement == placement && r.Container == name })
	}
	own := recordOf(placement)
	if len(own) != 1 || own[0].Host.ID != h.node.id {
		w.t.Errorf("%s starts on %s without a record on its asker's disk", name, h.node.address)
		return
	}
	for _, n := range w.nodes {
		for _, g := range n.host.guests {
			// Only `stop --force` allows a second container of a name.
			if g.asker == asker && g.Name == name && own[0].named() && !slices.ContainsFunc(recordOf(g.placement), func(r record) bool { return r.Name != name || !r.named() }) {
				w.t.Errorf("%s starts on %s while it runs on %s", name, h.node.address, n.address)
			}
		}
	}
}

func (g guest) status() edgeapi.Status {
	s := edgeapi.Status{Name: g.Name, State: string(cluster.Active)}
	switch {
	case g.Image == "bad":
		s.State, s.Reason = string(cluster.Failed), "no such image"
	case g.Image == "slow" && time.Since(g.created) < time.Minute, g.Image == "endless":
		s.State = string(cluster.Starting)
	case g.Image == "db":
		s.Volumes = []string{"/data"}
	}
	for i, p := range g.Ports {
		if time.Since(g.created) < 1500*time.Millisecond { // the CNCI is still starting
			break
		}
		if p.Published == 0 {
			p.Published = cluster.FirstChosenPort + i
		}
		s.Ports = append(s.Ports, edgeapi.PublishedPort{Published: p.Published, Port: p.Port, Protocol: p.Protocol})
	}
	return s
}

func (h *fakeHost) Status(ctx context.Context, asker, placement string, waits bool) (all []edgeapi.Status, err error) {
	err = h.call("Status", func() error {
		for _, g := range h.guests {
			if g.asker == asker && g.placement == placement {
				all = append(all, g.status())
			}
		}
		return nil
	})
	if deadline, _ := ctx.Deadline(); waits && len(all) > 0 && all[0].State == string(cluster.Starting) {
		_ = wait.Sleep(ctx, time.Until(deadline)-time.Second/2)
	}
	return all, err
}

func (h *fakeHost) Stop(_ context.Context, asker string, s edgeapi.Stop) error {
	return h.call("Stop", func() error {
		i := slices.IndexFunc(h.guests, func(g guest) bool { return g.asker == asker && g.placement == s.Placement && g.Name == s.Name })
		switch _, seen := h.decided[s.Placement]; {
		case !seen:
			h.decided[s.Placement] = &edgeapi.Refusal{Reason: "stopped"}
		case i >= 0 && h.guests[i].Image == "db" && !s.DiscardData:
			return cluster.ErrConflict
		case i >= 0:
			h.guests = slices.Delete(h.guests, i, i+1)
		}
		return nil
	})
}

func (h *fakeHost) Logs(ctx context.Context, _, _, name string, options edgeapi.LogOptions, out io.Writer) error {
	_, err := fmt.Fprintf(out, "%s, tail %d\n", name, options.Tail)
	if options.Follow {
		_ = wait.Sleep(ctx, 2*maxSilence)
		_, _ = fmt.Fprintln(out, "later")
		return cluster.NotFound("container", name)
	}
	return err
}

func (h *fakeHost) Hosted(context.Context) (all []edgeapi.Hosted, err error) {
	err = h.call("Hosted", func() error {
		for _, g := range h.guests {
			all = append(all, edgeapi.Hosted{Asker: g.asker, Placement: g.placement, Status: g.status()})
		}
		return nil
	})
	return all, err
}

// with changes or reads the host while no daemon does.
func (h *fakeHost) with(f func()) {
	h.node.world.mu.Lock()
	defer h.node.world.mu.Unlock()
	f()
}
