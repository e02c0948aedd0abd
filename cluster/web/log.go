package web

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"strconv"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/web/internal/live"
	"github.com/ciaocloud/ciao/cluster/web/internal/screen"
	"github.com/ciaocloud/ciao/internal/wait"
)

func (s *Site) logRoutes() {
	const tab = "/t/{tenant}/instances/{name}/log"
	s.page(tab, showLog)
	s.mux.Handle("GET "+tab+"/download", s.handler(downloadLog))
}

const (
	maxFind    = 200 // bytes
	logTimeout = 20 * time.Second
)

var errLongFind = invalid("the text to find has more than %d bytes; shorten it", maxFind)

type logData struct {
	HasLog   bool
	Instance instanceHead
	Find     string
	Rows     screenRows
	Failure  string // why the log, or the rest of it, could not be read
}

// showLog reads the log only for the page itself. Each reading is an audit record, so the page's
// stream has one reading of its own, and drawing the page again has none.
func showLog(r *request) (page, error) {
	head, p, err := r.instanceTab("log")
	if err := cmp.Or(err, r.need("read-logs")); err != nil {
		return p, err
	}
	data := &logData{Instance: head, HasLog: hasLog(head.Instance), Find: r.Value("find")}
	p.template, p.Assets, p.Data = "log.html", screenAssets, data
	options := client.Logs{Tail: screen.LogLines}
	switch {
	case len(data.Find) > maxFind:
		return p, errLongFind
	case data.Find != "":
		options.Tail = -1
		p.Command = r.command("logs", head.Name) + " | grep -iF -e " + quote(data.Find)
	default:
		p.Command = r.command("logs", head.Name, "--tail", strconv.Itoa(options.Tail), "--follow")
		p.sources = []live.Source{logFollower{r.Client, &r.site.terminals.Budget, head.ID}.run}
	}
	if live.Requested(r.Request) || !data.HasLog {
		return p, nil
	}
	data.Rows, data.Failure = r.readLog(data.Find, logReader(r.Client, head.ID, options))
	return p, nil
}

// readLog returns the last rows of a log, and why it could not be read to its end.
func (r *request) readLog(find string, read screen.LogReader) (_ screenRows, failure string) {
	ctx, cancel := context.WithTimeout(r.Context(), logTimeout)
	defer cancel()
	frame, err := r.site.terminals.Budget.ReadLog(ctx, r.Tenant.ID, find, read)
	switch {
	case err == nil, errors.Is(err, cluster.ErrNotFound): // it has never run on its node
	case ctx.Err() != nil:
		failure = fmt.Sprintf("reading it took longer than %s; download it instead", logTimeout)
	default:
		failure = r.problemOf(err).Detail
	}
	return rowsOf(frame), failure
}

func hasLog(i api.Instance) bool {
	return i.Node != "" && i.State != cluster.Pending && i.State != cluster.Scheduled
}

func logReader(c *client.Client, instance string, options client.Logs) screen.LogReader {
	return func(ctx context.Context, w io.Writer) error { return c.Logs(ctx, instance, options, w) }
}

// A logFollower follows an instance's log through its restarts.
type logFollower struct {
	client   *client.Client
	budget   *screen.Budget
	instance string // id
}

// logFrame is an event for terminal.js.
type logFrame struct {
	screen.Frame
	Fresh bool `json:"fresh"` // the first of a reading, which repeats earlier lines
}

// run reads the log once for each run of the instance, and again, ever less often, if a reading
// breaks off.
func (f logFollower) run(ctx context.Context, stream *live.Stream) error {
	type run struct {
		generation uint64
		restarts   int
		starting   bool
	}
	var (
		last     run
		complete bool // the last reading ended without an error
		pause    time.Duration
		retry    time.Time
	)
	for {
		if i, err := f.client.Instance(ctx, f.instance); err == nil && hasLog(i) && i.State != cluster.Missing {
			now := run{i.Generation, i.Restarts, i.State == cluster.Starting}
			if now != last {
				pause = 0
			}
			if pause == 0 || (!complete || i.State == cluster.Active) && time.Now().After(retry) {
				err := f.read(ctx, i.Tenant, stream)
				last, complete = now, err == nil || errors.Is(err, cluster.ErrNotFound)
				pause = min(max(2*pause, 3*time.Second), time.Minute)
				retry = time.Now().Add(pause)
			}
		}
		if err := wait.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
}

func (f logFollower) read(ctx context.Context, tenant string, stream *live.Stream) error {
	return sendLog(ctx, f.budget, tenant, logReader(f.client, f.instance, client.Logs{Tail: screen.LogLines, Follow: true}), stream)
}

// sendLog sends one reading of a log to terminal.js.
func sendLog(ctx context.Context, budget *screen.Budget, tenant string, read screen.LogReader, stream *live.Stream) error {
	fresh := true
	return budget.FollowLog(ctx, tenant, read, func(frame screen.Frame) error {
		if len(frame.Lines) == 0 && fresh {
			return nil
		}
		event := logFrame{frame, fresh}
		fresh = false
		return stream.Send("log", event)
	})
}

func downloadLog(r *request) error {
	instance, err := r.Client.Instance(r.Context(), r.PathValue("name"))
	if err != nil {
		return err
	}
	file := &attachment{w: r.w, name: instance.Name + ".log", mediaType: "text/plain; charset=utf-8"}
	err = r.Client.Logs(r.Context(), instance.ID, client.Logs{Tail: -1}, file)
	switch {
	case err == nil, errors.Is(err, cluster.ErrNotFound) && !file.begun: // it has never run on its node
		file.begin()
		return nil
	case file.begun:
		panic(http.ErrAbortHandler) // so that the browser does not take half a log for all of it
	}
	return err
}

// attachment sends its header with the first bytes, so that an earlier error can still be a page.
type attachment struct {
	w               http.ResponseWriter
	name, mediaType string
	begun           bool
}

func (a *attachment) begin() {
	if !a.begun {
		a.begun = true
		a.w.Header().Set("Content-Type", a.mediaType)
		a.w.Header().Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": a.name}))
	}
}

func (a *attachment) Write(data []byte) (int, error) {
	a.begin()
	_ = http.NewResponseController(a.w).SetWriteDeadline(time.Now().Add(formTimeout)) // a test's recorder has none
	return a.w.Write(data)
}
