package cli

import (
	"cmp"
	"context"
	"errors"
	"io"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/cli/internal/exit"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var moves = declare(nouns.Moves, noun{
	example:   "ID",
	operator:  true,
	listUsage: "List unfinished and recent moves between nodes or storages",
})

const (
	acceptTimeout = time.Minute      // for the target's answer, without --wait
	moveLineEvery = 10 * time.Second // between lines of progress that do not go to a terminal
)

func bandwidthFlag(into *int64) cli.Flag {
	return parsedFlag("bandwidth", "send at most this `SIZE` per second, such as 50MiB", into, nouns.ParseBandwidth)
}

func maxPauseFlag(into *cluster.Duration) cli.Flag {
	return parsedFlag("max-pause", "give up if the last pass exceeds this `TIME` (default "+cluster.DefaultMovePause.String()+")", into, nouns.ParsePause)
}

func parsedFlag[T any](name, usage string, into *T, parse func(string) (T, error)) cli.Flag {
	return &cli.StringFlag{Name: name, Usage: usage, Action: func(_ *cli.Context, text string) (err error) {
		if *into, err = parse(text); err != nil {
			return terminal.Usage("--%s: %w", name, err)
		}
		return nil
	}}
}

func (s *session) move() *cli.Command {
	var request api.NewMove
	var cancel bool
	var storage string
	var wait waitFlags
	run := func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) (api.Move, error) {
		request.Instance = strings.Join(args, "")
		named := cmp.Or(request.Instance, request.Volume, request.Snapshot)
		switch {
		case named == "" || named != request.Instance+request.Volume+request.Snapshot:
			return api.Move{}, terminal.Usage("give either an instance, --volume or --snapshot")
		case cancel && (request.To != "" || request.MoveOptions != cluster.MoveOptions{}):
			return api.Move{}, terminal.Usage("--cancel takes none of --to, --restart, --max-pause and --bandwidth")
		case storage != "" && (request.Volume == "" || request.To != "" || request.Restart || request.Bandwidth != 0):
			return api.Move{}, terminal.Usage("--storage needs --volume, and takes none of --to, --restart and --bandwidth")
		case cancel:
			return wait.cancelMove(ctx, c, request)
		}
		begun, err := beginMove(ctx, c, request, cluster.Storage(storage))
		if err != nil {
			return begun, instances.hint(ctx, c, request.Instance, err)
		}
		m, err := wait.moved(ctx, c, streams, begun)
		if errors.Is(err, context.Canceled) && !m.Phase.Ended() {
			display.Tell(streams.Err, "the move continues; to cancel it: `%s move --cancel %s`", s.commandLine(), begun.ID)
		}
		return m, err
	}
	return s.output.For(&cli.Command{
		Name: "move", ArgsUsage: "[INSTANCE]", Usage: "Move data to another node (operator), or a volume to another storage",
		UsageText: "  ciao move db --to node-2 --wait\n  ciao move --volume data --bandwidth 50MiB\n  ciao move --volume data --storage ceph --wait\n  ciao move db --cancel",
		Description: `An instance keeps its id and addresses, and takes along everything that shares its local volumes.
A VM migrates live. Other instances keep running during the copy, and restart for its last pass.
With --storage, a filesystem volume moves into or out of Ceph in the same way; members may do that.`,
		BashComplete: s.complete(ofOperator{instances}),
		Flags: append([]cli.Flag{
			&cli.StringFlag{Name: "volume", Destination: &request.Volume, Usage: "move this `VOLUME`, with the instances that use it"},
			&cli.StringFlag{Name: "snapshot", Destination: &request.Snapshot, Usage: "move this `SNAPSHOT`"},
			&cli.StringFlag{Name: "to", Destination: &request.To, Usage: "the target `NODE` (default chosen by the cluster)"},
			&cli.StringFlag{Name: "storage", Destination: &storage, Usage: "move the volume to this `STORAGE`: ceph or local"},
			&cli.BoolFlag{Name: "restart", Destination: &request.Restart, Usage: "shut a VM down for the last pass, instead of migrating it live"},
			maxPauseFlag(&request.MaxPause),
			bandwidthFlag(&request.Bandwidth),
			&cli.BoolFlag{Name: "cancel", Destination: &cancel, Usage: "cancel its move; the argument may also be the id of a move"},
		}, wait.longFlags()...),
		Action: func(c *cli.Context) error { return shown(s, storage == "", detailsOf(nouns.Moves), run)(c) },
	})
}

func beginMove(ctx context.Context, c *client.Client, request api.NewMove, to cluster.Storage) (api.Move, error) {
	if to == "" {
		return c.CreateMove(ctx, request)
	}
	return c.ConvertVolume(ctx, request.Volume, api.Conversion{Storage: to, MaxPause: request.MaxPause})
}

// moved waits until a move is accepted or queued. With --wait, it waits until the move is done and
// its instances run again.
func (w *waitFlags) moved(ctx context.Context, c *client.Client, streams terminal.Streams, begun api.Move) (api.Move, error) {
	if !w.wait {
		limited, cancel := context.WithTimeout(ctx, min(w.timeout, acceptTimeout))
		defer cancel()
		m, err := c.WaitMoveAccepted(limited, begun.ID)
		if errors.Is(err, cluster.ErrTimeout) && m.ID != "" { // its phase and reason tell the rest
			err = nil
		}
		return m, err
	}
	m, err := settled(ctx, *w, begun, nil, func(ctx context.Context) (api.Move, error) {
		line := display.NewProgress(streams.Err)
		defer line.End()
		return c.WaitMove(ctx, begun.ID, showMove(line, streams.Err))
	})
	if err != nil {
		return m, err
	}
	var starting []api.Instance
	for _, id := range m.Instances {
		switch i, err := c.Instance(ctx, id); {
		case err != nil && !errors.Is(err, cluster.ErrNotFound):
			return m, cluster.Wrap(err, "the data has moved")
		case i.Desired == cluster.WantActive && (!i.State.Settled() || i.Changed.After(m.Created)):
			starting = append(starting, i)
		}
	}
	_, err = (&waitFlags{true, min(w.timeout, 5*time.Minute)}).until(ctx, c, streams, "active", starting, client.Active)
	return m, cluster.Wrap(err, "the data has moved")
}

// showMove shows the progress of a move: on a terminal in place, and otherwise as occasional lines.
func showMove(p *display.Progress, stderr io.Writer) func(api.Move) {
	var phase cluster.MovePhase
	var told time.Time
	return func(m api.Move) {
		text := strings.TrimSuffix(string(m.Phase)+": "+cmp.Or(nouns.MoveProgress(m), m.Reason), ": ")
		switch {
		case m.Phase.Ended():
		case p.Visible():
			p.Draw("%.79s", terminal.Printable(text))
		case m.Phase != phase || time.Since(told) >= moveLineEvery:
			display.Tell(stderr, "%s", text)
			phase, told = m.Phase, time.Now()
		}
	}
}

func (w *waitFlags) cancelMove(ctx context.Context, c *client.Client, request api.NewMove) (api.Move, error) {
	id, err := moveOf(ctx, c, request)
	if err != nil {
		return api.Move{}, instances.hint(ctx, c, request.Instance, err)
	} else if id == "" {
		return api.Move{}, exit.Conflict("%s is not moving; see `ciao list moves`", request.Instance+request.Volume+request.Snapshot)
	}
	m, err := c.Move(ctx, id)
	if err == nil && m.Storage != "" && !m.Phase.Ended() {
		m, err = c.CancelConversion(ctx, m.Subject)
	} else if err == nil {
		m, err = c.CancelMove(ctx, id)
	}
	return settled(ctx, *w, m, err, func(ctx context.Context) (api.Move, error) {
		m, err := c.WaitMove(ctx, id, nil)
		if m.Phase == cluster.MoveCancelled {
			err = nil
		}
		return m, err
	})
}

// moveOf returns the id of the move that --cancel means, or "".
func moveOf(ctx context.Context, c *client.Client, request api.NewMove) (string, error) {
	switch {
	case request.Volume != "":
		v, err := c.Volume(ctx, request.Volume)
		return v.Move, err
	case request.Snapshot != "":
		s, err := c.GetSnapshot(ctx, request.Snapshot)
		return s.Move, err
	}
	i, err := c.Instance(ctx, request.Instance)
	if errors.Is(err, cluster.ErrNotFound) && cluster.ValidID(request.Instance) {
		return request.Instance, nil
	}
	return i.Move, err
}
