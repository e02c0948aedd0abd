package logmerge

import (
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/stream"
	"github.com/ciaocloud/ciao/internal/require"
)

// serveLogs returns a client of a server that answers requests for a log's text with handler, and
// reports no changes.
func serveLogs(t *testing.T, handler http.HandlerFunc) *client.Client {
	mux := http.NewServeMux()
	mux.HandleFunc("/v1/watch", hang)
	mux.HandleFunc("/v1/logs/{id}/text", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(stream.TimedHeader, "true")
		handler(w, r)
	})
	server := httptest.NewUnstartedServer(mux)
	server.EnableHTTP2 = true
	server.StartTLS()
	t.Cleanup(server.Close)
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	c, err := client.New(client.Config{Controller: server.URL, Anonymous: true, CAText: string(ca)})
	require.NoError(t, err)
	return c
}

func hang(w http.ResponseWriter, r *http.Request) {
	w.(http.Flusher).Flush()
	<-r.Context().Done()
}

func logOn(node, id string, state cluster.State) api.Log {
	return api.Log{ID: id, Name: id, Node: node, State: state}
}

// collect prints logs with a cursor file. list returns them at each look.
func collect(ctx context.Context, c *client.Client, file string, logs client.Logs, list func() []api.Log) (string, error) {
	cursor, err := OpenCursorFile(file, "all")
	if err != nil {
		return "", err
	}
	defer cursor.Close()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	var out strings.Builder
	source := func(context.Context, *client.Client) ([]api.Log, bool, error) { return list(), false, nil }
	err = Print(ctx, c, []Source{source}, Options{Logs: logs, Out: &out, Warn: func(string) {}, Previous: true, Cursor: cursor})
	return out.String(), err
}

// The second run must neither print what the first one's flags excluded, nor skip or tear a line.
func TestSecondRunCompletesTheFirst(t *testing.T) {
	now := time.Now().UTC()
	old, recent := now.Add(-time.Hour).Format(stream.Timestamp), now.Add(time.Hour).Format(stream.Timestamp)
	for name, test := range map[string]struct {
		flags client.Logs
		first string // empty if the node is unreachable
	}{
		"since":           {flags: client.Logs{Tail: -1, Since: now}},
		"no tail":         {flags: client.Logs{Tail: 0}},
		"unfinished line": {client.Logs{Tail: -1, Since: now}, recent + "rec"},
	} {
		t.Run(name, func(t *testing.T) {
			file, printed := filepath.Join(t.TempDir(), "cursor"), ""
			for _, text := range []string{test.first, old + "old\n" + recent + "recent\n"} {
				c := serveLogs(t, func(w http.ResponseWriter, r *http.Request) {
					if text == "" {
						w.WriteHeader(http.StatusInternalServerError)
					}
					for line := range strings.Lines(text) {
						if line >= r.FormValue("since") {
							fmt.Fprint(w, line)
						}
					}
				})
				out, err := collect(t.Context(), c, file, test.flags, func() []api.Log { return []api.Log{logOn("one", "db", cluster.Deleting)} })
				if printed += out; (err != nil) != (text == "") {
					t.Fatalf("reading %q: %v", text, err)
				}
			}
			if printed != "db | recent\n" {
				t.Errorf("got %q", printed)
			}
		})
	}
}

// followTwice follows the logs of first until the server has that many open requests, and then
// those of second. It returns when a request that is not for a hanging log arrives, or one ends.
func followTwice(t *testing.T, open int, first, second []api.Log) {
	ctx, done := context.WithCancel(t.Context())
	defer done()
	hanging := make(chan struct{}, 100)
	c := serveLogs(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.PathValue("id"), "hangs") {
			hanging <- struct{}{}
			hang(w, r)
		}
		done()
	})
	looks := 0
	_, err := collect(ctx, c, filepath.Join(t.TempDir(), "cursor"), client.Logs{Tail: -1, Follow: true}, func() []api.Log {
		if looks++; looks == 1 {
			return first
		}
		for ; open > 0; open-- {
			<-hanging
		}
		return second
	})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("the logs end with %v", err)
	}
}

func TestHangingNodeLeavesReadersForOthers(t *testing.T) {
	var logs []api.Log
	for n := range 2 * logReaders {
		logs = append(logs, logOn("one", fmt.Sprint("hangs-", n), cluster.Exited))
	}
	followTwice(t, nodeReaders, logs, append(logs, logOn("two", "answers", cluster.Exited)))
}

func TestStreamEndsWhenItsNodeIsMissing(t *testing.T) {
	followTwice(t, 1, []api.Log{logOn("one", "hangs", cluster.Active)}, []api.Log{logOn("one", "hangs", cluster.Missing)})
}

func TestEachOutageWarnsOnce(t *testing.T) {
	// A read succeeds (.), fails (x), fails after some lines (l), or fails on a missing node (m).
	for reads, want := range map[string]int{"xxxx.xxxx": 0, "llllll": 0, "xxxxxxmmm": 1, "xmmxm": 2, "xxxxxxlxxxx": 2} {
		var o outage
		warnings := 0
		for _, read := range reads {
			state := cluster.Active
			if read == 'm' {
				state = cluster.Missing
			}
			if o.note(state, read != '.', read == 'l') {
				warnings++
			}
		}
		if warnings != want {
			t.Errorf("%s: %d warnings, want %d", reads, warnings, want)
		}
	}
}
