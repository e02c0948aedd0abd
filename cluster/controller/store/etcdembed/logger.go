package etcdembed

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// logger passes etcd's warnings and errors to slog. Where etcd would end the process, the server
// fails instead, and only the goroutine ends.
func (s *Server) logger() *zap.Logger {
	hook := stopper{s}
	var core zapcore.Core = slogCore{s.config.Log}
	if s.member != nil {
		// While another member is down, etcd repeats its warnings several times a second.
		core = zapcore.NewSamplerWithOptions(core, time.Minute, 1, 0)
	}
	return zap.New(core, zap.WithFatalHook(hook), zap.WithPanicHook(hook))
}

// stopper is called after a fatal message was logged.
type stopper struct{ server *Server }

func (h stopper) OnWrite(e *zapcore.CheckedEntry, fields []zapcore.Field) {
	err := errors.New(e.Message)
	for _, f := range fields {
		if cause, ok := f.Interface.(error); ok && f.Type == zapcore.ErrorType {
			err = fmt.Errorf("%s: %w", e.Message, cause)
		}
	}
	h.server.fail(err)
	runtime.Goexit()
}

// slogCore implements the part of zap that writes.
type slogCore struct{ log *slog.Logger }

// routine are messages that mean nothing for a server without listeners and peers. The first is
// advice for clusters, the next three come from version checks before the first transaction, and
// the last from a normal end.
var routine = map[string]bool{
	"Running http and grpc server on single port. This is not recommended for production.": true,
	"Failed to detect schema version": true,
	"Failed to detect storage schema version. Please wait till wal snapshot before upgrading cluster.": true,
	"failed to update storage version":      true,
	"server has stopped; skipping GoAttach": true,
}

// routineForMembers follow from every change of the leader, and from every planned stop.
var routineForMembers = map[string]bool{
	"ignored out-of-date read index response; local node read indexes queueing up and waiting to be in sync with leader": true,
	"closed TCP streaming connection with remote peer":                                                                   true,
	"stopped publish because server is stopping":                                                                         true,
}

func (c slogCore) Enabled(l zapcore.Level) bool { return l >= zapcore.WarnLevel }

func (c slogCore) With(fields []zapcore.Field) zapcore.Core {
	return slogCore{c.log.With(attributes(fields)...)}
}

func (c slogCore) Check(e zapcore.Entry, ce *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if !c.Enabled(e.Level) || routine[e.Message] || routineForMembers[e.Message] {
		return ce
	}
	return ce.AddCore(e, c)
}

func (c slogCore) Write(e zapcore.Entry, fields []zapcore.Field) error {
	level := slog.LevelWarn
	if e.Level > zapcore.WarnLevel {
		level = slog.LevelError
	}
	c.log.Log(context.Background(), level, "etcd: "+e.Message, attributes(fields)...)
	return nil
}

func (slogCore) Sync() error { return nil }

func attributes(fields []zapcore.Field) []any {
	values := zapcore.NewMapObjectEncoder()
	for _, f := range fields {
		f.AddTo(values)
	}
	all := make([]any, 0, len(fields))
	for _, f := range fields {
		if v, ok := values.Fields[f.Key]; ok {
			all = append(all, slog.Any(f.Key, v))
		}
	}
	return all
}
