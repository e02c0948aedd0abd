package logmerge

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofrs/flock"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/statefile"
)

const (
	cursorVersion = 1
	saveEvery     = time.Second
	maxCursorFile = 64 << 20
	// how long the reader of a pipe may take to empty it, once the command is interrupted
	lastRead = 2 * time.Second
)

// CursorFile records how far each log has been printed. It is saved only after the output has been
// delivered, so a crash repeats lines and skips none.
type CursorFile struct {
	name  string
	lock  *flock.Flock
	fresh bool // the file did not exist

	mu      sync.Mutex // guards content.Logs
	content cursorContent

	changed atomic.Bool
	saved   time.Time
}

type cursorContent struct {
	Version   int              `json:"version"`
	Selection string           `json:"selection"`
	Logs      map[string]place `json:"logs"` // by id
}

// place is a position in one log.
type place struct {
	Name string `json:"name"` // for messages
	client.LogPosition
	Complete time.Time `json:"complete,omitzero"` // see logReader

	id   string
	gone bool
}

// OpenCursorFile locks and reads a cursor file, which need not exist. selection describes the logs,
// and must be the same each time. A file with other content is refused, and never overwritten.
func OpenCursorFile(name, selection string) (*CursorFile, error) {
	if target, err := filepath.EvalSymlinks(name); err == nil {
		name = target
	}
	c := &CursorFile{name: name, lock: flock.New(name + ".lock")}
	if err := c.load(selection); err != nil { // before a lock file appears beside the wrong file
		return nil, err
	}
	locked, err := c.lock.TryLock()
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w: cannot create the cursor file %s (%w); choose a directory that you can write to", cluster.ErrInvalid, name, cmp.Or(errors.Unwrap(err), err))
	case !locked:
		return nil, fmt.Errorf("%w: another command is using the cursor file %s; stop it, or give each command its own file", cluster.ErrConflict, name)
	}
	if err := c.load(selection); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func (c *CursorFile) load(selection string) error {
	var data []byte
	info, err := os.Stat(c.name)
	if err == nil && info.Mode().IsRegular() && info.Size() <= maxCursorFile {
		data, err = os.ReadFile(c.name)
	}
	c.content = cursorContent{}
	switch c.fresh = errors.Is(err, fs.ErrNotExist) || data != nil && len(data) == 0; {
	case c.fresh:
		c.content = cursorContent{cursorVersion, selection, map[string]place{}}
	case err != nil:
		return fmt.Errorf("%w: cannot read the cursor file %s (%w); check its owner and permissions", cluster.ErrInvalid, c.name, errors.Unwrap(err))
	case json.Unmarshal(data, &c.content) != nil || c.content.Version < 1 || c.content.Logs == nil:
		return fmt.Errorf("%w: %s is not a cursor file; name a new file", cluster.ErrInvalid, c.name)
	case c.content.Version > cursorVersion:
		return fmt.Errorf("%w: a newer version of ciao has written the cursor file %s; use that version", cluster.ErrInvalid, c.name)
	case c.content.Selection != selection:
		return fmt.Errorf("%w: the cursor file %s is for %q, not for %q; name a new file", cluster.ErrInvalid, c.name, c.content.Selection, selection)
	}
	return nil
}

// Close releases the file.
func (c *CursorFile) Close() error { return c.lock.Close() }

// find works on a nil file.
func (c *CursorFile) find(id string) (at place, found bool) {
	if c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		at, found = c.content.Logs[id]
	}
	return at, found
}

// retain forgets all other logs, and names those that had not been read to their end.
func (c *CursorFile) retain(logs []api.Log) (incomplete []string) {
	gone := maps.Clone(c.content.Logs)
	for _, l := range logs {
		delete(gone, l.ID)
	}
	for id, at := range gone {
		if delete(c.content.Logs, id); at.Complete.IsZero() {
			incomplete = append(incomplete, at.Name)
		}
	}
	c.changed.Store(c.fresh || len(gone) > 0)
	slices.Sort(incomplete)
	return incomplete
}

func (c *CursorFile) note(at place) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.content.Logs[at.id] != at {
		c.changed.Store(true)
	}
	if c.content.Logs[at.id] = at; at.gone {
		delete(c.content.Logs, at.id)
	}
}

// advance notes lines that have been written to out, and saves the file if that is due. Nothing
// else may be written meanwhile.
func (c *CursorFile) advance(ctx context.Context, out io.Writer, lines []mergedLine) error {
	for _, line := range lines {
		c.note(*line.after)
	}
	if time.Since(c.saved) < saveEvery {
		return nil
	}
	return c.save(ctx, out)
}

func (c *CursorFile) save(ctx context.Context, out io.Writer) error {
	if !c.changed.Swap(false) {
		return nil
	}
	if err := awaitDelivery(ctx, out); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.saved = time.Now()
	return statefile.WriteJSON(c.name, c.content, false)
}

// awaitDelivery returns when a file is on disk, or a pipe has been read. What a pipe still holds is
// lost if its reader exits. Like a write, it waits for as long as the reader is slow.
func awaitDelivery(ctx context.Context, out io.Writer) error {
	file, ok := out.(*os.File)
	if !ok {
		return nil
	}
	info, err := file.Stat()
	switch {
	case err != nil:
		return err
	case info.Mode().IsRegular():
		return file.Sync()
	case info.Mode()&fs.ModeNamedPipe == 0:
		return nil
	}
	for left, pause := lastRead, time.Millisecond; left > 0; pause = min(2*pause, 100*time.Millisecond) {
		if empty, err := awaitEmpty(file, pause); empty || err != nil {
			return err
		}
		if ctx.Err() != nil {
			left -= pause
		}
	}
	return context.Cause(ctx)
}
