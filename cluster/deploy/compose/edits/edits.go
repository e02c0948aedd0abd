// Package edits sends the user's edits of a mounted folder to its volume, and fetches the code that
// the user's commands write there (ADRs 126 and 146). It compares three states of each file: what
// was last sent, what the user has, and what the volume has. It destroys nothing that a service has
// written. Start reading at [Folder.Send].
package edits

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/deploy/compose/supply"
	"github.com/ciaocloud/ciao/cluster/internal/foldersync"
)

// Scope selects the edits to send.
type Scope int

// Scopes.
const (
	// Tracked selects all edits and new files, and the deletions of code and of build output.
	Tracked Scope = iota
	// All also selects huge new directories, and the deletion of any file that git does not ignore.
	All
	// Named selects the edits and deletions of [Request.Names].
	Named
)

// Request says what to send.
type Request struct {
	Scope  Scope
	Names  []string // relative to the folder, with slashes
	DryRun bool
	// Since, if set, is when a command of the user's began. The code that has changed in the volume
	// since then is fetched.
	Since time.Time
}

// Result says what was sent, or would be.
type Result struct {
	Written, Deleted []string // without directories
	Fetched          []string // from the volume
	// Provisional means that a node has yet to create the volume, or may create it again.
	Provisional bool
	// Unsettled are the files that kept changing, and were not sent.
	Unsettled       []string
	Notes, Warnings []string
}

// Count is the number of files that have changed in the volume.
func (r Result) Count() int { return len(r.Written) + len(r.Deleted) }

// Syncer is the part of a client that a Folder needs.
type Syncer interface {
	SyncVolume(ctx context.Context, ref string, request io.Reader, response io.Writer) error
}

// Folder is a mounted directory and its volume.
type Folder struct {
	compose.WrittenPath
	// Idle, if set, reports whether a service may have no running container when the user follows
	// a message's advice.
	Idle func(service string) bool

	client  Syncer
	machine machine.Machine
	volume  api.Volume
	sent    *supply.Sent // nil until it is needed
}

// New returns a Folder that syncs a directory to a volume.
func New(c Syncer, m machine.Machine, written compose.WrittenPath, volume api.Volume) *Folder {
	return &Folder{WrittenPath: written, client: c, machine: m, volume: volume}
}

// maxAttempts bounds the comparisons of one Send, while files change during their transfer.
const maxAttempts = 3

// Send compares the folder with its volume, and sends the edits. After an interruption, the next
// call sends the rest. The error is errors.ErrUnsupported if the cluster's release is too old.
func (f *Folder) Send(ctx context.Context, request Request) (result Result, err error) {
	for range maxAttempts {
		c := newComparison(f, request)
		err = c.run(ctx)
		if err == nil && !request.Since.IsZero() {
			request.Since = time.Time{}
			if result.Fetched, err = c.fetch(ctx); err == nil && len(result.Fetched) > 0 {
				c = newComparison(f, request) // it records them, and names those that remain
				err = c.run(ctx)
			}
		}
		if err == nil && !request.DryRun {
			err = c.apply(ctx)
		}
		if errors.Is(err, cluster.ErrNotFound) && !c.answered {
			return Result{Provisional: true}, nil
		} else if err != nil {
			return result, err
		}
		if result = c.result(result); len(result.Unsettled) == 0 {
			break
		}
	}
	return result, nil
}

func (f *Folder) local(name string) string {
	return filepath.Join(f.Folder.Path, filepath.FromSlash(name))
}

// sentFromHere returns this machine's record of the versions that it has sent.
func (f *Folder) sentFromHere() *supply.Sent {
	if f.sent == nil {
		f.sent = supply.SentTo(f.machine, f.volume)
	}
	return f.sent
}

// ask sends a request, followed by the content of the files that it writes.
func (f *Folder) ask(ctx context.Context, request foldersync.Request) (response foldersync.Response, err error) {
	message, err := foldersync.Encode(request)
	if err != nil {
		return response, err
	}
	r, w := io.Pipe()
	written := make(chan struct{})
	go func() {
		defer close(written)
		buffered := bufio.NewWriterSize(w, 32<<10)
		_, err := buffered.Write(message)
		for _, c := range request.Changes {
			if err == nil && c.Action == foldersync.Write && c.Kind == foldersync.Regular {
				err = f.writeContent(buffered, c)
			}
		}
		w.CloseWithError(cmp.Or(err, buffered.Flush()))
	}()
	var answer bytes.Buffer
	err = f.client.SyncVolume(ctx, f.volume.ID, r, &answer)
	r.Close()
	if <-written; err != nil {
		return response, err
	}
	if err := foldersync.Decode(&answer, &response); err != nil {
		return response, fmt.Errorf("%w: the node's answer is incomplete: %v", cluster.ErrUnavailable, err)
	}
	return response, nil
}

// writeContent writes exactly the announced size. If the file has changed meanwhile, the node
// refuses the content by its hash.
func (f *Folder) writeContent(w io.Writer, c foldersync.Change) error {
	left := c.Sent.Size
	if file, err := f.machine.OpenNow(f.local(c.Path)); err == nil {
		n, _ := io.CopyN(w, file, left) // an error of w recurs below
		file.Close()
		left -= n
	}
	_, err := io.CopyN(w, zeros{}, left)
	return err
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}

// apply sends the changes that run has chosen.
func (c *comparison) apply(ctx context.Context) error {
	changes := slices.Concat(c.records, c.removals, c.writes)
	if len(changes) == 0 {
		return nil
	}
	var versions []foldersync.Version
	for _, change := range c.writes {
		if change.Action != foldersync.Write {
			continue
		}
		versions = append(versions, change.Sent.Version)
		if change.Kind != foldersync.Directory && (c.Scope == Named || c.git.listed[change.Path] == untracked) {
			versions = append(versions, asDraft(change.Sent.Version))
		}
	}
	if len(versions) > 0 {
		c.sentFromHere().Add(versions)
	}
	response, err := c.ask(ctx, foldersync.Request{Changes: changes})
	c.refused = response.Refused
	return err
}
