package web

import (
	"context"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/logmerge"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/cluster/web/internal/live"
	"github.com/ciaocloud/ciao/cluster/web/internal/screen"
	"github.com/ciaocloud/ciao/internal/sorting"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Bounds of a merged log.
const (
	maxMerged         = 12 // instances; each takes one of the tenant's streams
	mergedPageBytes   = 1 << 20
	mergedFileBytes   = 4 << 20
	mergedFileTimeout = 2 * time.Minute
)

// mergedLog reads the log of a service's first instances, or of one.
type mergedLog struct {
	client          *client.Client
	budget          *screen.Budget
	tenant, service string // ids
	instance        string // a name, so that the log goes on after a replacement
}

func (r *request) mergedLog(s api.Service) mergedLog {
	return mergedLog{r.Client, &r.site.terminals.Budget, s.Tenant, s.ID, r.text("instance")}
}

// members lists all instances of the service, by name.
func (l mergedLog) members(ctx context.Context) ([]api.Instance, error) {
	all, err := l.client.Instances(ctx, client.InstanceFilter{Service: l.service})
	sorting.Sort(all, nouns.ByName(nouns.Instances.Name))
	return all, err
}

// source is a logmerge.Source.
func (l mergedLog) source(ctx context.Context, _ *client.Client) ([]api.Log, bool, error) {
	all, err := l.members(ctx)
	all = slices.DeleteFunc(all, func(i api.Instance) bool { return l.instance != "" && i.Name != l.instance })
	return logmerge.Of(all[:min(len(all), maxMerged)]...), false, err
}

// print writes the lines that contain find.
func (l mergedLog) print(ctx context.Context, options logmerge.Options, find string, format func(string, client.LogLine) string) error {
	wanted := l.budget.Filter(ctx, l.tenant, find)
	options.Warn = func(string) {} // the page's head says when a node is away
	options.Format = func(instance string, line client.LogLine) string {
		if !wanted(line.Text) {
			return ""
		}
		return format(instance, line)
	}
	return logmerge.Print(ctx, l.client, []logmerge.Source{l.source}, options)
}

func (l mergedLog) reader(logs client.Logs, find string, backlog *logmerge.Backlog) screen.LogReader {
	return func(ctx context.Context, w io.Writer) error {
		return l.print(ctx, logmerge.Options{Logs: logs, Out: w, Backlog: backlog}, find, colouredLine)
	}
}

func pageBacklog() *logmerge.Backlog {
	return &logmerge.Backlog{Lines: screen.LogLines, Bytes: mergedPageBytes}
}

// instanceColours are colours of xterm that are readable on a screen, and do not suggest an error.
var instanceColours = []int{80, 177, 114, 75, 180, 218}

// colouredLine begins by resetting the colours that another instance may have left. It applies
// carriage returns itself, because they would erase the time and the name.
func colouredLine(instance string, line client.LogLine) string {
	text := strings.TrimRight(line.Text, "\r")
	text = text[strings.LastIndexByte(text, '\r')+1:]
	colour := instanceColours[crc32.ChecksumIEEE([]byte(strings.TrimSpace(instance)))%uint32(len(instanceColours))]
	return fmt.Sprintf("\x1b[0;38;5;247m%s \x1b[38;5;%dm%s |\x1b[0m %s\n", line.Time.UTC().Format(time.Stamp), colour, instance, text)
}

// follow is a live.Source. It begins again, ever less often, if a reading breaks off.
func (l mergedLog) follow(ctx context.Context, stream *live.Stream) error {
	for retries := 0; ; retries++ {
		_ = sendLog(ctx, l.budget, l.tenant, l.reader(client.Logs{Tail: screen.LogLines, Follow: true}, "", pageBacklog()), stream)
		if err := wait.Sleep(ctx, wait.Backoff(3*time.Second, time.Minute, retries)); err != nil {
			return err
		}
	}
}

type serviceLogData struct {
	serviceHead
	Find, Instance string
	Instances      []string // names, for the filter
	Merged         int      // how many of them the log has, if that is not all
	Rows           screenRows
	Cut            bool   // older lines were left out
	Failure        string // why the log, or the rest of it, could not be read
}

// serviceLog reads the log only for the page itself, as showLog does.
func serviceLog(r *request) (page, error) {
	return r.serviceTab("log", func(s api.Service, head serviceHead, p *page) (any, error) {
		log := r.mergedLog(s)
		members, err := log.members(r.Context())
		if err != nil {
			return nil, err
		}
		data := &serviceLogData{serviceHead: head, Find: r.Value("find"), Instance: log.instance, Instances: mapped(members, nouns.Instances.Name)}
		if log.instance == "" && len(members) > maxMerged {
			data.Merged = maxMerged
		} else if log.instance != "" && !slices.Contains(data.Instances, log.instance) {
			data.Instances = append(data.Instances, log.instance)
		}
		p.Assets, p.watch = screenAssets, append(p.watch, api.ChangeInstance)
		options, words := client.Logs{Tail: screen.LogLines}, []string{"logs", argument(log.instance, s.Name), "--timestamps"}
		switch {
		case len(data.Find) > maxFind:
			return nil, errLongFind
		case data.Find != "":
			options.Tail = -1
			p.Command = r.command(words...) + " | grep -iF -e " + quote(data.Find)
		default:
			p.Command = r.command(append(words, "--tail", strconv.Itoa(options.Tail), "--follow")...)
			p.sources = []live.Source{log.follow}
		}
		if !live.Requested(r.Request) {
			backlog := pageBacklog()
			data.Rows, data.Failure = r.readLog(data.Find, log.reader(options, data.Find, backlog))
			data.Cut = backlog.Cut
		}
		return data, nil
	})
}

// downloadServiceLog says in the file itself what it lacks.
func downloadServiceLog(r *request) error {
	s, err := servicePages.get(r)
	if err == nil {
		err = r.need("read-logs")
	}
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), mergedFileTimeout)
	defer cancel()
	log, backlog := r.mergedLog(s), &logmerge.Backlog{Lines: math.MaxInt, Bytes: mergedFileBytes}
	members, err := log.members(ctx)
	if err != nil {
		return err
	}
	file := &attachment{w: r.w, name: s.Name + ".log"}
	err = log.print(ctx, logmerge.Options{Logs: client.Logs{Tail: -1}, Out: file, Backlog: backlog}, "", func(instance string, line client.LogLine) string {
		return line.Time.UTC().Format("2006-01-02T15:04:05.000Z ") + instance + " | " + line.Text + "\n"
	})
	if err != nil && !file.begun {
		return err
	}
	var notes []string
	if backlog.Cut {
		notes = append(notes, "older lines are left out")
	}
	if log.instance == "" && len(members) > maxMerged {
		notes = append(notes, fmt.Sprintf("it has only the first %d of %d instances", maxMerged, len(members)))
	}
	if err != nil {
		notes = append(notes, r.problemOf(err).Detail)
	}
	if file.begin(); len(notes) > 0 {
		if _, err := fmt.Fprintf(file, "This log is incomplete: %s. `ciao logs %s` prints all of it.\n", strings.Join(notes, "; "), s.Name); err != nil {
			panic(http.ErrAbortHandler) // so that the browser does not take it for all
		}
	}
	return nil
}
