package apiserver

import (
	"context"
	"net/http"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/move"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/internal/metrics"
)

func (s *Server) registerMoves(to audiences) {
	const tag = "moves"
	serveReads(s, to, state.Moves, s.moveOf)
	handle(s, to.tenants, operation("create-move", http.MethodPost, "/moves", "Move an instance, a volume or a snapshot to another node (operator)", tag), s.createMove)
	handle(s, to.tenants, action("cancel-move", "/moves/{ref}/cancel", "Cancel a move that is not committed (operator)", tag),
		func(ctx context.Context, in *ofTenant) (api.Move, error) {
			cancelled, err := s.config.Controller.CancelMove(ctx, scopeOf(ctx), in.Ref)
			return s.moveOf(cancelled), err
		})
	handle(s, to.tenants, action("convert-volume", "/volumes/{ref}/convert", "Move a filesystem volume to another storage", tag), s.convertVolume)
	handle(s, to.tenants, action("cancel-conversion", "/volumes/{ref}/cancel-conversion", "Cancel a volume's move to another storage, unless it is committed", tag),
		func(ctx context.Context, in *ofTenant) (api.Move, error) {
			cancelled, err := s.config.Controller.CancelConversion(ctx, scopeOf(ctx), in.Ref)
			return s.moveOf(cancelled), err
		})
}

func (s *Server) createMove(ctx context.Context, in *creation[api.NewMove]) (api.Move, error) {
	callOf(ctx).noteFlag("--restart", in.Body.Restart)
	begun, err := s.config.Controller.BeginMove(ctx, scopeOf(ctx), move.Request{
		Instance: in.Body.Instance,
		Volume:   in.Body.Volume,
		Snapshot: in.Body.Snapshot,
		To:       in.Body.To,
		Options:  in.Body.MoveOptions,
	})
	return s.moveOf(begun), err
}

type convertVolume struct {
	ForTenant
	Named
	Body api.Conversion
}

func (s *Server) convertVolume(ctx context.Context, in *convertVolume) (api.Move, error) {
	begun, err := s.config.Controller.ConvertVolume(ctx, scopeOf(ctx), in.Ref, in.Body.Storage, in.Body.MaxPause)
	return s.moveOf(begun), err
}

func (s *Server) moveOf(m cluster.Move) api.Move {
	return api.Move{
		ID:         m.ID,
		Tenant:     m.Tenant,
		Name:       m.Name,
		Subject:    m.Subject,
		Instances:  list(m.Instances),
		Volumes:    list(m.Volumes),
		Snapshots:  list(m.Snapshots),
		From:       m.From,
		To:         m.To,
		Options:    m.Options,
		Evacuation: m.Evacuation,
		Live:       m.Live,
		Storage:    m.Storage,
		Phase:      m.Phase,
		Reason:     m.Reason,
		Cause:      m.Cause,
		Progress:   m.Progress,
		Left:       m.Left,
		Attempts:   m.Attempts,
		Cancelling: m.Cancelling,
		Warnings:   m.Warnings,
		Sent:       m.Sent,
		Pause:      m.Pause,
		Created:    m.Created,
		Finished:   m.Finished,
		Attention:  s.survey().Move(m),
	}
}

// redactMove shows the reason only to operators, because it may tell how full other nodes are.
// Members also see that of a conversion. Viewers get neither it nor warnings, which may quote the
// names of files.
func redactMove(ctx context.Context, m api.Move) api.Move {
	switch {
	case m.Reason == "":
	case m.Storage != "" && restricted(ctx):
		m.Reason, m.Attention = hidden(m.Reason), nil
	case m.Storage == "" && !callerOf(ctx).Operator:
		m.Reason, m.Attention = "(only operators see the reason)", nil
	}
	if restricted(ctx) {
		m.Warnings = each(m.Warnings, hidden)
	}
	return m
}

// reportMoves reports the unfinished moves, and the failed ones that need attention.
func (s *Server) reportMoves(r metrics.Report) {
	now := s.survey()
	phases, failed := map[cluster.MovePhase]int{}, 0
	for m := range state.Moves.All(now.Store) {
		if phases[m.Phase]++; now.Move(m) != nil {
			failed++
		}
	}
	report := r.Gauge("ciao_controller_moves", "Unfinished moves, by phase.", "phase")
	for _, phase := range []cluster.MovePhase{cluster.MovePending, cluster.MoveCopying, cluster.MoveFinishing, cluster.MoveCommitted, cluster.MoveUndoing} {
		report(float64(phases[phase]), string(phase))
	}
	r.Gauge("ciao_controller_failed_moves", "Moves that have failed within the last hour, and were not repeated.")(float64(failed))
}
