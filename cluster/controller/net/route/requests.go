package route

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"unicode"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// RequestSource writes a service's newest requests on one node, as JSON lines. It has a deadline.
type RequestSource func(ctx context.Context, node string, s cluster.Service, lines int, w io.Writer) error

// maxRecordBytes is the size allowed for each record in a node's response.
const maxRecordBytes = 4 << 10

// Requests asks all ingress nodes for the newest requests of a service, and returns at most lines
// of them, the oldest first. missing names the nodes that did not answer completely.
func Requests(ctx context.Context, r store.Reader, source RequestSource, s cluster.Service, lines int) (records []cluster.RequestRecord, missing []string) {
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, id := range Settings(r).Nodes {
		node, _ := state.Nodes.Get(r, id)
		node.ID = id
		asking.Go(func() {
			answer := boundedBuffer{room: lines * maxRecordBytes}
			failed := node.State == cluster.NodeMissing || source(ctx, id, s, lines, &answer) != nil
			read, err := readRecords(answer.data)
			mu.Lock()
			defer mu.Unlock()
			if records = append(records, read...); failed || err != nil {
				missing = append(missing, state.NodeName(node))
			}
		})
	}
	asking.Wait()
	slices.Sort(missing)
	sorting.SortStable(records, func(a, b cluster.RequestRecord) int { return a.Time.Compare(b.Time) })
	return records[max(0, len(records)-lines):], missing
}

// readRecords returns the records before the first bad line. Their strings are untrusted input, so
// it truncates them and replaces unprintable characters.
func readRecords(data []byte) (records []cluster.RequestRecord, err error) {
	printable := func(c rune) rune {
		if unicode.IsPrint(c) {
			return c
		}
		return unicode.ReplacementChar
	}
	lines := bufio.NewScanner(bytes.NewReader(data))
	for lines.Scan() {
		var r cluster.RequestRecord
		if err := json.Unmarshal(lines.Bytes(), &r); err != nil {
			return records, err
		}
		for _, text := range []*string{&r.Method, &r.Host, &r.Path, &r.Instance, &r.Error} {
			*text = state.Clip(strings.Map(printable, *text))
		}
		r.Time, r.Client = r.Time.UTC(), r.Client.WithZone("")
		records = append(records, r)
	}
	return records, lines.Err()
}

// boundedBuffer fails a write that would exceed room bytes.
type boundedBuffer struct {
	data []byte
	room int
}

func (b *boundedBuffer) Write(p []byte) (int, error) {
	if len(b.data)+len(p) > b.room {
		return 0, errors.New("the answer is too long")
	}
	b.data = append(b.data, p...)
	return len(p), nil
}
