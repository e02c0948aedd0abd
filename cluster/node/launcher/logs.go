package launcher

import (
	"context"
	"errors"
	"fmt"
	"io"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/launcher/logs"
)

// keepLogLimit is how long a removal waits for the end of its log, before the time scale.
const keepLogLimit = 20 * time.Second

func (l *Launcher) timedLogs(ctx context.Context, id string, request payload.TimedLogs, w io.Writer) error {
	q := driver.LogQuery{Lines: request.Lines, Follow: request.Follow}
	if request.Since != 0 {
		q.Since = time.Unix(0, request.Since)
	}
	emit := logs.NewStamper(w, q.Since, request.Timestamps).Write
	d, err := l.driverOf(id)
	live, able := d.(driver.TimedLogger)
	switch {
	case request.Kept && (able || errors.Is(err, cluster.ErrNotFound)):
		return l.keptLogs.Read(ctx, live, id, q, emit)
	case err != nil:
		return err
	case !able:
		return fmt.Errorf("%w: instances of kind %s keep no log", cluster.ErrInvalid, d.Kind())
	}
	return live.TimedLogs(ctx, id, q, emit)
}

// keepLog saves the end of the log of a carrier that is about to be removed. A failure does not
// hold the removal up, which may be what frees a full disk.
func (j *job) keepLog(ctx context.Context) {
	l, r := j.launcher, &j.record
	live, able := j.driver.(driver.TimedLogger)
	if !able || r.Kind == cluster.KindCNCI || r.Disposal.PurgeLog {
		l.keptLogs.Drop(r.ID)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, l.config.scaled(keepLogLimit))
	defer cancel()
	if j.operation == remove && r.Kind != cluster.KindVM {
		stopping, done := context.WithTimeout(ctx, l.config.scaled(keepLogLimit/2))
		j.kill(stopping)
		done()
	}
	if err := l.keptLogs.Keep(ctx, live, r.ID, r.Tenant); err != nil {
		l.logger.Warn("cannot keep the end of a log", "instance", r.ID, "error", err)
	}
}

// kill ends a program as Delete would, so that it prints nothing more. Stop alone would first send
// a container its stop signal, and then interrupt whatever that makes it write.
func (j *job) kill(ctx context.Context) {
	if signaller, able := j.driver.(driver.Signaller); able && signaller.Signal(ctx, j.record.ID, int(syscall.SIGKILL)) != nil {
		return // it does not run, or Delete will meet the same fault
	}
	_ = j.driver.Stop(ctx, j.record.ID, 0)
}
