package restic_test

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/data/restic"
	"github.com/ciaocloud/ciao/cluster/node/data/restic/restictest"
	"github.com/ciaocloud/ciao/internal/require"
)

func refuse(status int, code, message string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%s</Message></Error>", code, message)
	}
}

// sample is an intact repository with two snapshots, and with data to prune.
type sample struct {
	directory   string
	source      restic.Directory
	content     []byte
	files, disk restic.Saved
}

func newSample(t *testing.T) sample {
	settings := restictest.Directory(t)
	r, s := open(t, restictest.Runner(t), settings), sample{directory: settings.Address, content: random(100 << 10)}
	unused, err := stream(t.Context(), r, random(10<<10))
	require.NoError(t, errors.Join(err, r.Forget(t.Context(), []string{unused.ID})))
	s.source = tree(t, s.content)
	s.files, err = r.BackupDirectory(t.Context(), s.source, nil, nil)
	require.NoError(t, err)
	s.disk, err = stream(t.Context(), r, s.content)
	require.NoError(t, err)
	return s
}

// copyTo must precede the first request, because the server caches directories.
func (s sample) copyTo(t *testing.T, server *restictest.Server) sample {
	from := os.DirFS(s.directory)
	s.directory = filepath.Join(server.Directory, rand.Text())
	require.NoError(t, os.CopyFS(s.directory, from))
	return s
}

func (s sample) find(pattern string) []string {
	found, _ := filepath.Glob(filepath.Join(s.directory, pattern))
	return found
}

// holdsContent distinguishes the pack with the files' content from those with directories.
func (s sample) holdsContent(pack string) bool {
	info, err := os.Stat(pack)
	return err == nil && info.Size() > int64(len(s.content))
}

// behind opens the sample through a server that passes requests of one kind, such as "LIST index"
// or "GET content", to a handler.
func (s sample) behind(t *testing.T, server *restictest.Server, runner *restic.Runner, kind string, handle http.HandlerFunc) *restic.Repository {
	name := filepath.Base(s.directory)
	settings := server.Front(t, true, func(w http.ResponseWriter, r *http.Request) bool {
		method, prefix := r.Method, r.URL.Query().Get("prefix")
		_, file, _ := strings.Cut(cmp.Or(prefix, r.URL.Path), name+"/")
		folder, _, _ := strings.Cut(file, "/")
		if prefix != "" {
			method = "LIST"
		} else if s.holdsContent(path.Join(s.directory, file)) {
			folder = "content"
		}
		if method+" "+folder != kind {
			return false
		}
		io.Copy(io.Discard, r.Body)
		handle(w, r)
		return true
	})
	settings.Address = strings.TrimSuffix(settings.Address, "ready") + name
	return open(t, runner, settings)
}

// operations has each method, and the kinds of its requests. Those that open and lock a repository
// are not repeated for all. run reports whether the method has done its work in spite of a fault.
var operations = map[string]struct {
	requests string
	run      func(*testing.T, *restic.Repository, sample) (done bool, err error)
}{
	"attach": {"HEAD config,GET config,LIST keys,GET keys", func(t *testing.T, r *restic.Repository, s sample) (bool, error) {
		_, err := r.Init(t.Context())
		if len(s.find("keys/*")) != 1 {
			t.Error("the repository was initialized again")
		}
		return false, err
	}},
	"init": {"PUT keys,PUT config", func(t *testing.T, r *restic.Repository, s sample) (bool, error) {
		require.NoError(t, errors.Join(os.RemoveAll(s.directory), os.Mkdir(s.directory, 0o700)))
		_, err := r.Init(t.Context())
		return false, err
	}},
	"backup": {"LIST snapshots,GET snapshots,GET index,GET data,PUT snapshots", func(t *testing.T, r *restic.Repository, s sample) (bool, error) {
		_, err := r.BackupDirectory(t.Context(), s.source, nil, nil)
		return len(s.find("snapshots/*")) == 3, err
	}},
	"stream": {"LIST locks,PUT locks,DELETE locks,PUT data,PUT index", func(t *testing.T, r *restic.Repository, s sample) (bool, error) {
		saved, err := stream(t.Context(), r, []byte("new"))
		return err == nil && string(restictest.Run(t, s.directory, "--no-lock", "dump", saved.ID, "disk.raw")) == "new", err
	}},
	"snapshots": {"LIST snapshots,GET snapshots", func(t *testing.T, r *restic.Repository, _ sample) (bool, error) {
		listing, err := r.Snapshots(t.Context())
		return len(listing.Snapshots) == 2, err
	}},
	"restore": {"GET snapshots,LIST index,GET index,GET data,GET content", func(t *testing.T, r *restic.Repository, s sample) (bool, error) {
		return false, r.Restore(t.Context(), s.files.ID, restic.Target{Path: t.TempDir() + "/files", Bytes: s.files.Bytes}, nil)
	}},
	"read": {"GET snapshots,GET index,GET data,GET content", func(t *testing.T, r *restic.Repository, s sample) (bool, error) {
		data, err := read(t.Context(), r, s.disk.ID, s.disk.Bytes)
		return bytes.Equal(data, s.content), err
	}},
	"dump": {"LIST snapshots,GET content", func(t *testing.T, r *restic.Repository, s sample) (bool, error) {
		return false, r.Dump(t.Context(), s.disk.ID[:8], "disk.raw", s.disk.Bytes, io.Discard)
	}},
	"list files":       {"GET snapshots,GET data", copyOut("/", func(*tar.Header) {})},
	"copy a file":      {"GET content", copyOut("/file", nil)},
	"copy a directory": {"GET content", copyOut("/", nil)},
	"forget": {"LIST snapshots,GET snapshots,DELETE snapshots", func(t *testing.T, r *restic.Repository, s sample) (bool, error) {
		err := r.Forget(t.Context(), []string{s.disk.ID})
		return len(s.find("snapshots/*")) == 1, err
	}},
	"unlock": {"GET locks,DELETE locks", func(t *testing.T, r *restic.Repository, s sample) (bool, error) {
		ctx, kill := context.WithCancel(t.Context())
		defer kill()
		r.BackupStream(ctx, "disk.raw", 1<<30, nil, func(_ context.Context, w io.Writer) error {
			w.Write(make([]byte, beyondPipe))
			kill()
			return ctx.Err()
		}, nil)
		return false, r.Forget(t.Context(), []string{s.disk.ID})
	}},
	"prune": {"LIST snapshots,GET snapshots,GET index,LIST data,GET data,DELETE index,DELETE data", func(t *testing.T, r *restic.Repository, s sample) (bool, error) {
		err := r.Prune(t.Context())
		restictest.Run(t, s.directory, "--no-lock", "check")
		return false, err
	}},
	"check": {"LIST snapshots,GET snapshots,LIST index,GET index,LIST data,GET data,GET content", func(t *testing.T, r *restic.Repository, _ sample) (bool, error) {
		return false, r.Check(t.Context(), 100)
	}},
}

// copyOut finds a path. Without a function for its entries, it also reads all below it.
func copyOut(name string, entry func(*tar.Header)) func(*testing.T, *restic.Repository, sample) (bool, error) {
	return func(t *testing.T, r *restic.Repository, s sample) (bool, error) {
		files := restic.Files{Repository: r, ID: s.files.ID, Root: "/files", Scratch: t.TempDir()}
		found, err := files.Find(t.Context(), name, entry)
		if err != nil || found == nil || entry != nil {
			return false, err
		}
		return false, files.Walk(t.Context(), *found, func(_ tar.Header, content io.Reader) (err error) {
			if content != nil {
				_, err = io.Copy(io.Discard, content)
			}
			return err
		})
	}
}

// faults are the ways in which a server fails.
var faults = map[string]struct {
	handle http.HandlerFunc
	only   []string // parts of "OPERATION/REQUEST"; nil is all
	// speed is that of the watchdog's clock from the first fault on. At the default, 1, restic has
	// the time to give up, and to draw its own conclusions.
	speed int
	says  string
}{
	"refuses":            {handle: refuse(403, "AccessDenied", "The user is not authorized to perform kms:Decrypt")},
	"throttles":          {handle: refuse(429, "TooManyRequests", "Too Many Requests"), speed: 6},
	"stalls":             {handle: func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }, speed: 100},
	"throttles for long": {handle: refuse(429, "TooManyRequests", "Too Many Requests"), only: []string{"check/GET content"}, says: "Too Many Requests"},
	"caps":               {handle: refuse(403, "AccessDenied", "Download bandwidth cap exceeded"), only: []string{"GET content"}, says: "Download bandwidth cap exceeded"},
	"rations":            {handle: refuse(403, "AccessDenied", "Egress quota exceeded"), only: []string{"restore/GET content"}, says: "Egress quota exceeded"},
	"has no backend":     {handle: http.NotFound, only: []string{"check/GET", "restore/GET", "snapshots/GET"}},
	"hangs up": {only: []string{"check/GET", "restore/GET content"}, handle: func(w http.ResponseWriter, r *http.Request) {
		first, last := 0, 99
		fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-%d", &first, &last)
		w.Header().Set("Content-Length", fmt.Sprint(last-first+1))
		w.Header().Set("Last-Modified", "Mon, 02 Jan 2006 15:04:05 GMT")
		io.WriteString(w, "cut")
	}},
	"pretends": {only: []string{"PUT config", "PUT snapshots", "DELETE snapshots", "DELETE data"}, handle: func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodDelete {
			w.WriteHeader(http.StatusNoContent)
		}
	}},
}

// concurrently runs subtests that mostly wait for restic's retries, beyond the limit of -parallel.
func concurrently(t *testing.T, tests map[string]func(*testing.T)) {
	var group errgroup.Group
	group.SetLimit(24)
	for name, test := range tests {
		group.Go(func() error { t.Run(name, test); return nil })
	}
	group.Wait()
}

func TestS3FaultIsNeitherSuccessNorDamage(t *testing.T) {
	require.Slow(t)
	server, original, tests := restictest.S3(t), newSample(t), map[string]func(*testing.T){}
	for what, operation := range operations {
		for request := range strings.SplitSeq(operation.requests, ",") {
			for how, fault := range faults {
				name := what + "/" + request
				if fault.only != nil && !slices.ContainsFunc(fault.only, func(part string) bool { return strings.Contains(name, part) }) {
					continue
				}
				s := original.copyTo(t, server)
				tests[name+"/"+how] = func(t *testing.T) {
					config := restictest.Config(t)
					runner := restic.New(config)
					hurry, hits := runner.Hurry(max(fault.speed, 1)*int(config.TimeScale)), new(atomic.Int64)
					done, err := operation.run(t, s.behind(t, server, runner, request, func(w http.ResponseWriter, r *http.Request) {
						hits.Add(1)
						hurry()
						fault.handle(w, r)
					}), s)
					switch t.Log(err); {
					case hits.Load() == 0:
						t.Error("restic has made no such request")
					case err == nil && !done:
						t.Error("the success is false")
					case cluster.CauseOf(err) == cluster.CauseDamage, errors.Is(err, restic.ErrFull), errors.Is(err, restic.ErrPassword), errors.Is(err, restic.ErrIncomplete):
						t.Error("the cause is false")
					case !strings.Contains(fmt.Sprint(err), fault.says):
						t.Error("the server's words are missing")
					}
				}
			}
		}
	}
	concurrently(t, tests)
}

func TestS3DamageIsFound(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	server, original, tests := restictest.S3(t), newSample(t), map[string]func(*testing.T){}
	flip := func(fromEnd int) func(string) error {
		return func(file string) error {
			data, _ := os.ReadFile(file)
			data[len(data)-fromEnd]++
			return os.WriteFile(file, data, 0o600)
		}
	}
	for name, c := range map[string]struct {
		files      string
		damage     func(file string) error
		operations string
	}{
		"corrupt packs":     {"data/*/*", flip(200), "check restore"},
		"corrupt headers":   {"data/*/*", flip(10), "check"},
		"short packs":       {"data/*/*", func(file string) error { return os.Truncate(file, 50) }, "check"},
		"missing packs":     {"data/*/*", os.Remove, "check restore read"},
		"corrupt index":     {"index/*", flip(10), "check restore"},
		"missing index":     {"index/*", os.Remove, "check restore"},
		"corrupt snapshots": {"snapshots/*", flip(10), "check restore"},
		"missing snapshots": {"snapshots/*", os.Remove, "restore read"},
	} {
		for what := range strings.FieldsSeq(c.operations) {
			s := original.copyTo(t, server)
			for _, file := range s.find(c.files) {
				require.NoError(t, c.damage(file))
			}
			tests[name+"/"+what] = func(t *testing.T) {
				if _, err := operations[what].run(t, s.behind(t, server, restictest.Runner(t), "", nil), s); cluster.CauseOf(err) != cluster.CauseDamage {
					t.Errorf("got %v", err)
				}
			}
		}
	}
	concurrently(t, tests)
}
