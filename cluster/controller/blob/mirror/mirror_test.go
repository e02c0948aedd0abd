package mirror

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/blob"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
)

// machine is a controller. By default, none of its deadlines or pauses ends during a test.
type machine struct {
	*Mirror
	t         *testing.T
	directory string
	server    *httptest.Server
	handler   atomic.Pointer[http.HandlerFunc] // replaces the mirror's
}

func machines(t *testing.T, n int) (all []*machine) {
	db := looptest.Open(t)
	for i := range n {
		m := &machine{t: t, directory: t.TempDir()}
		blobs, err := blob.Open(m.directory)
		require.NoError(t, err)
		m.Mirror = &Mirror{Store: db, Blobs: blobs, Logger: slog.New(slog.DiscardHandler), TimeScale: 1000}
		m.server = httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if handler := m.handler.Load(); handler != nil {
				(*handler)(w, r)
			} else {
				m.ServeHTTP(w, r)
			}
		}))
		t.Cleanup(m.server.Close)
		m.Own, m.HTTP = m.server.Listener.Addr().String(), m.server.Client()
		m.change(func(tx store.Tx) error {
			return state.Controllers.Put(tx, cluster.Controller{
				Node:      fmt.Sprint(i),
				Role:      cluster.ControllerVoter,
				Addresses: cluster.ControllerAddresses{API: m.Own},
				Report:    cluster.ControllerReport{Member: 1},
			})
		})
		all = append(all, m)
	}
	return all
}

func (m *machine) change(change func(store.Tx) error) {
	m.t.Helper()
	looptest.Write(m.t, m.Store, change)
}

func (m *machine) serve(handler http.HandlerFunc) { m.handler.Store(&handler) }

func (m *machine) run() {
	var running sync.WaitGroup
	running.Go(func() {
		if err := m.Run(m.t.Context()); err != nil {
			m.t.Error(err)
		}
	})
	m.t.Cleanup(running.Wait)
}

// step runs one round, and waits for its copies.
func (m *machine) step() {
	m.t.Helper()
	var running sync.WaitGroup
	defer running.Wait()
	_, err := m.round(m.t.Context(), &running)
	require.NoError(m.t, err)
}

func (m *machine) markDown() {
	m.change(func(tx store.Tx) (err error) {
		for _, row := range slices.Collect(state.Controllers.All(tx)) {
			if row.Addresses.API == m.Own {
				row.Down = time.Now()
				err = state.Controllers.Put(tx, row)
			}
		}
		return err
	})
}

func contentOf(name string) []byte { return bytes.Repeat([]byte(name+" 0123456789"), 10_000) }

// add records an image whose content only this machine has.
func (m *machine) add(name string, status cluster.ImageState) cluster.Image {
	data := contentOf(name)
	image := cluster.Image{
		ID: uuid.NewString(), Name: name, Visibility: cluster.Public, State: status, Created: time.Now(),
		Bytes: int64(len(data)), Digest: fmt.Sprintf("sha256:%x", sha256.Sum256(data)),
	}
	if status == cluster.ImageUploading {
		image.Holder = m.Own
	}
	m.write(image, data)
	m.change(func(tx store.Tx) error { return state.Images.Add(tx, image) })
	return image
}

func (m *machine) write(image cluster.Image, data []byte) {
	require.NoError(m.t, os.WriteFile(filepath.Join(m.directory, "blobs", strings.TrimPrefix(image.Digest, "sha256:")), data, 0o600))
}

func (m *machine) remove(image cluster.Image) {
	m.change(func(tx store.Tx) error { return state.Images.Remove(tx, image) })
}

func (m *machine) active(image cluster.Image) bool {
	now, _ := state.Images.Get(m.Store.Latest(), image.ID)
	return now.State == cluster.ImageActive && now.Holder == ""
}

func (m *machine) files() []string {
	found, err := filepath.Glob(filepath.Join(m.directory, "*", "*"))
	require.NoError(m.t, err)
	return found
}

func TestUploadIsActivatedByItsSecondCopy(t *testing.T) {
	all := machines(t, 3)
	a, b, c := all[0], all[1], all[2]
	image := a.add("disk", cluster.ImageUploading)
	if a.step(); a.active(image) || !a.Blobs.Has(image.Digest) {
		t.Fatal("the holder must keep the upload, and leave it inactive")
	}
	b.run()
	require.Eventually(t, "the image is active", func() bool { return a.active(image) })
	if b.Missing() != 0 || c.Missing() != 1 {
		t.Errorf("the second controller lacks %d images, and the third %d; want 0 and 1", b.Missing(), c.Missing())
	}
	a.serve(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }) // a closed port might be given to another test
	c.run()
	require.Eventually(t, "the third has it from the second", func() bool { return c.Missing() == 0 })
	b.remove(image)
	require.Eventually(t, "both have removed it", func() bool { return len(b.files())+len(c.files()) == 0 })
}

func TestHolderActivatesAlone(t *testing.T) {
	t.Run("at once if no other is up", func(t *testing.T) {
		all := machines(t, 2)
		all[1].markDown()
		image := all[0].add("disk", cluster.ImageUploading)
		if all[0].step(); !all[0].active(image) {
			t.Error("it is not active")
		}
	})
	t.Run("when no other fetches it", func(t *testing.T) {
		a := machines(t, 2)[0]
		a.TimeScale = 0.001
		image := a.add("disk", cluster.ImageUploading)
		a.run()
		require.Eventually(t, "the image is active", func() bool { return a.active(image) })
	})
	t.Run("not while another is reading", func(t *testing.T) {
		all := machines(t, 2)
		a, b := all[0], all[1]
		image := a.add("disk", cluster.ImageUploading)
		a.idle = map[string]time.Time{image.Digest: time.Now().Add(-2 * a.scaled(patience))}
		b.step()
		if a.step(); a.active(image) {
			t.Error("it is active")
		}
	})
}

func TestInterruptedCopyContinues(t *testing.T) {
	all := machines(t, 3)
	a, b, c := all[0], all[1], all[2]
	image, data := a.add("disk", cluster.ImageActive), contentOf("disk")
	b.write(image, data)
	a.serve(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusPartialContent)
		w.Write(data[:1000])
		w.(http.Flusher).Flush()
		panic(http.ErrAbortHandler)
	})
	b.serve(func(w http.ResponseWriter, r *http.Request) {
		if asked := r.Header.Get("Range"); asked != "bytes=1000-" {
			t.Errorf("the second controller is asked for %s", asked)
		}
		b.ServeHTTP(w, r)
	})
	if c.CatchUp(t.Context()); c.Missing() != 0 {
		t.Error("the image is missing")
	}
}

func TestDamagedCopyIsDiscarded(t *testing.T) {
	all := machines(t, 3)
	a, b, c := all[0], all[1], all[2]
	image := a.add("disk", cluster.ImageActive)
	a.write(image, contentOf("dusk"))
	if c.CatchUp(t.Context()); len(c.files()) != 0 {
		t.Errorf("it keeps %v", c.files())
	}
	b.write(image, contentOf("disk"))
	if c.CatchUp(t.Context()); c.Missing() != 0 {
		t.Error("the intact content was not fetched")
	}
}

func TestFullControllerRelays(t *testing.T) {
	all := machines(t, 2)
	a, b := all[0], all[1]
	image, data := a.add("disk", cluster.ImageActive), contentOf("disk")
	b.Blobs.Reserve = 1 << 60
	content, err := b.Open(t.Context(), image.Digest)
	require.NoError(t, err)
	defer content.Close()
	for _, offset := range []int64{0, 70_000} {
		_, err := content.Seek(offset, io.SeekStart)
		require.NoError(t, err)
		if got, err := io.ReadAll(content); err != nil || !bytes.Equal(got, data[offset:]) {
			t.Errorf("from %d: %d bytes, %v", offset, len(got), err)
		}
	}
	if b.step(); len(b.files()) != 0 {
		t.Errorf("it has written %v into the reserve", b.files())
	}
}

func TestContentOfAFrozenControllerIsExplained(t *testing.T) {
	all := machines(t, 2)
	a, b := all[0], all[1]
	image := a.add("disk", cluster.ImageActive)
	a.serve(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	b.TimeScale = 0.01
	if _, err := b.Open(t.Context(), image.Digest); !errors.Is(err, cluster.ErrUnavailable) || !strings.Contains(err.Error(), a.Own) {
		t.Errorf("%v, want it to name %s", err, a.Own)
	}
}

func TestFailedCopyPausesUntilControllersChange(t *testing.T) {
	all := machines(t, 3)
	a, b := all[0], all[1]
	a.add("disk", cluster.ImageActive)
	a.serve(http.NotFound)
	b.step()
	a.handler.Store(nil)
	if b.step(); b.Missing() != 1 {
		t.Error("it has retried without a pause")
	}
	all[2].markDown()
	if b.step(); b.Missing() != 0 {
		t.Error("it has not retried")
	}
}

func TestUrgentCopiesOvertakeBoundedOnes(t *testing.T) {
	all := machines(t, 2)
	a, b := all[0], all[1]
	oldest := a.add("oldest", cluster.ImageActive)
	for i := range 5 {
		a.add(fmt.Sprint("image", i), cluster.ImageActive)
	}
	var hanging atomic.Int32
	var urgent sync.Map
	a.serve(func(w http.ResponseWriter, r *http.Request) {
		if _, ok := urgent.Load(path.Base(r.URL.Path)); ok {
			a.ServeHTTP(w, r)
			return
		}
		hanging.Add(1)
		<-r.Context().Done()
	})
	b.run()
	require.Eventually(t, "copies have begun", func() bool { return hanging.Load() >= int32(routine) })
	urgent.Store(oldest.Digest, true)
	urgent.Store(fmt.Sprintf("sha256:%x", sha256.Sum256(contentOf("new"))), true)
	content, err := b.Open(t.Context(), oldest.Digest)
	require.NoError(t, err)
	content.Close()
	upload := a.add("new", cluster.ImageUploading)
	require.Eventually(t, "both are copied", func() bool { return b.Blobs.Has(oldest.Digest) && b.active(upload) })
	if n := hanging.Load(); n != int32(routine) {
		t.Errorf("%d routine copies have begun, want %d", n, routine)
	}
}

func TestSweepSparesOnlyNeededCopies(t *testing.T) {
	all := machines(t, 2)
	a, b := all[0], all[1]
	needed, deleted, uploaded := a.add("needed", cluster.ImageActive), a.add("deleted", cluster.ImageActive), a.add("uploaded", cluster.ImageActive)
	for _, image := range []cluster.Image{needed, deleted, uploaded} {
		_, err := b.Blobs.Append(image.Digest, 0, image.Bytes, bytes.NewReader(contentOf(image.Name)[:100]))
		require.NoError(t, err)
	}
	a.remove(deleted)
	b.write(uploaded, contentOf("uploaded"))
	a.serve(http.NotFound)
	b.step()
	if _, unfinished, err := b.Blobs.List(t.Context()); err != nil || !slices.Equal(unfinished, []string{needed.Digest}) {
		t.Errorf("%v, %v; want only %s", unfinished, err, needed.Digest)
	}
}

// lagging is the store of a controller that sees the commits of others only after Sync.
type lagging struct {
	store.Store
	seen    store.Reader
	failure error
}

func (l *lagging) Latest() store.Reader { return l.seen }

func (l *lagging) Sync(context.Context) error {
	if l.failure == nil {
		l.seen = l.Store.Latest()
	}
	return l.failure
}

func TestStaleRowsRemoveNothing(t *testing.T) {
	for _, failure := range []error{nil, store.ErrUnavailable} {
		a := machines(t, 1)[0]
		a.Store = &lagging{a.Store, a.Store.Latest(), failure}
		image := a.add("disk", cluster.ImageActive)
		if _, err := a.round(t.Context(), &sync.WaitGroup{}); !errors.Is(err, failure) || !a.Blobs.Has(image.Digest) {
			t.Errorf("if Sync returns %v: %v, and the files %v", failure, err, a.files())
		}
	}
}
