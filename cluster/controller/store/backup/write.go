package backup

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"hash"
	"io"
	"iter"
	"time"
	"unicode/utf8"

	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// writeBytes is the size of one write.
const writeBytes = 64 << 10

// Write writes a backup of a cluster's snapshot. After an error the written part is useless.
func Write(w io.Writer, cluster string, at time.Time, s store.Snapshot) (Summary, error) {
	next, stop := iter.Pull2(s.Rows)
	defer stop()
	row, err, more := next()
	if err != nil {
		return Summary{}, fmt.Errorf("read the store: %w", err)
	}
	head := Header{Format: Format, Cluster: cluster, Revision: s.Revision, Time: at.UTC()}
	head.Schema, head.SchemaName, _ = store.SchemaOf(row)
	return write(w, head, row, more, next)
}

// Amend copies a backup with another header, which change makes of the present one.
func Amend(w io.Writer, r io.Reader, change func(*Header) error) error {
	b, err := NewReader(r)
	if err != nil {
		return err
	}
	head := b.Header
	if err := change(&head); err != nil {
		return err
	}
	next, stop := iter.Pull2(b.Rows())
	defer stop()
	row, err, more := next()
	if err != nil {
		return err
	}
	_, err = write(w, head, row, more, next)
	return err
}

// write writes a backup of the row and those that follow.
func write(w io.Writer, head Header, row store.RawRow, more bool, next func() (store.RawRow, error, bool)) (Summary, error) {
	buffered := bufio.NewWriterSize(w, writeBytes)
	out := &writer{sum: newSum()}
	out.to = io.MultiWriter(buffered, out.sum)
	if err := out.header(head); err != nil {
		return Summary{}, err
	}
	rows := 0
	for more {
		if err := out.row(row); err != nil {
			return Summary{}, err
		}
		rows++
		var err error
		if row, err, more = next(); err != nil {
			return Summary{}, fmt.Errorf("read the store: %w", err)
		}
	}
	if _, err := buffered.WriteString(end(rows, out.sum)); err != nil {
		return Summary{}, err
	}
	return Summary{head, rows}, buffered.Flush()
}

// Source begins snapshots; a *store.DB and a store.Backend are sources.
type Source interface {
	Snapshot(ctx context.Context) (store.Snapshot, error)
}

// Begin takes a snapshot of a cluster's store. The returned function writes it as a backup; call it
// once, before ctx ends.
func Begin(ctx context.Context, cluster string, source Source) (write func(io.Writer) error, err error) {
	s, err := source.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	return func(w io.Writer) error {
		_, err := Write(w, cluster, now, s)
		return err
	}, nil
}

type writer struct {
	to   io.Writer
	sum  hash.Hash
	line bytes.Buffer
}

func (w *writer) header(h Header) error {
	data, err := json.Marshal(h)
	if err != nil {
		return fmt.Errorf("head of the backup: %w", err)
	}
	_, err = w.to.Write(append(data, '\n'))
	return err
}

func (w *writer) row(r store.RawRow) error {
	if !utf8.ValidString(r.Path) {
		return fmt.Errorf("the store has a row %q, whose key is not valid UTF-8", r.Path)
	}
	path, err := json.Marshal(r.Path)
	if err != nil {
		return err
	}
	w.line.Reset()
	w.line.WriteString(`{"path":`)
	w.line.Write(path)
	w.line.WriteString(`,"value":`)
	// a row must be one line, whatever a migration wrote
	if err := json.Compact(&w.line, r.Value); err != nil {
		return fmt.Errorf("the store has a row %q, which is not JSON: %w", r.Path, err)
	}
	w.line.WriteString("}\n")
	_, err = w.to.Write(w.line.Bytes())
	return err
}
