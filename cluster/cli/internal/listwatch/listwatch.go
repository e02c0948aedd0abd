// Package listwatch prints a list and then its changes, for `ciao list --watch`.
package listwatch

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Flag returns the flag --watch.
func Flag(watch *bool) cli.Flag {
	return &cli.BoolFlag{Name: "watch", Aliases: []string{"w"}, Destination: watch, Usage: "keep printing changes until Ctrl-C"}
}

// Types returns the types of changes that can alter the noun's list; nil if it has no watch.
func Types(n *nouns.Any) []string {
	switch own := n.Singular(); own {
	case "certificate":
		return nil
	case "service", "node": // they count instances
		return []string{own, api.ChangeInstance}
	case "domain": // it counts routes
		return []string{own, "route"}
	default:
		return []string{own}
	}
}

// watched is a line of `list --watch`.
type watched struct {
	change string // added, changed or removed
	item   any
}

// MarshalJSON adds the field change to those of the item.
func (w watched) MarshalJSON() ([]byte, error) {
	item, err := json.Marshal(w.item)
	if err != nil {
		return nil, err
	}
	return slices.Concat([]byte(`{"change":"`+w.change+`",`), item[1:]), nil
}

// Printer prints how a list differs from what it has printed before.
type Printer struct {
	Noun    *nouns.Any
	Output  terminal.Output
	Streams terminal.Streams
	Columns func(first []any) []terminal.Column[any] // chooses them by the first list

	columns []terminal.Column[any]
	write   func(watched) error // nil before the first list
	known   map[string]printed  // by id
}

type printed struct {
	item any
	text string // what must differ for the item to be printed again
}

// Watch prints a list and then its changes.
func (p *Printer) Watch(ctx context.Context, c *client.Client, list func() ([]any, error)) error {
	return endOfWatch(c.OnChange(ctx, Types(p.Noun), func() (bool, error) {
		items, err := list()
		if err != nil {
			return false, err
		}
		return false, p.replace(items)
	}))
}

func endOfWatch(err error) error {
	if err == nil || errors.Is(err, context.Canceled) {
		return terminal.Silent(context.Canceled) // Ctrl-C is how it ends
	}
	return err
}

// begin chooses the columns and their widths by the first list.
func (p *Printer) begin(items []any) error {
	p.known, p.columns = map[string]printed{}, p.Columns(items)
	if p.Output.Template != "" { // it has no place for the kind of change
		stream := terminal.NewStream(p.Streams.Out, p.Output, p.columns)
		p.write = func(w watched) error {
			if w.change == "removed" {
				return nil
			}
			return stream.Write(w.item)
		}
		return nil
	}
	columns := []terminal.Column[watched]{{Title: "change", Value: func(w watched) string { return w.change }}}
	for _, c := range p.columns {
		columns = append(columns, terminal.Column[watched]{Title: c.Title, Value: func(w watched) string { return c.Value(w.item) }})
	}
	var widest []watched
	for _, item := range items {
		widest = append(widest, watched{"removed", item})
	}
	stream := terminal.NewStream(p.Streams.Out, p.Output, columns)
	p.write = stream.Write
	return stream.Begin(widest)
}

func (p *Printer) replace(items []any) error {
	if p.write == nil {
		if err := p.begin(items); err != nil {
			return err
		}
	}
	gone := maps.Clone(p.known)
	for _, item := range items {
		id, err := p.put(item)
		if err != nil {
			return err
		}
		delete(gone, id)
	}
	for _, id := range slices.Sorted(maps.Keys(gone)) {
		if err := p.remove(id); err != nil {
			return err
		}
	}
	return nil
}

func (p *Printer) put(item any) (id string, err error) {
	data, err := json.Marshal(item)
	if err != nil {
		return "", err
	}
	var fields struct{ ID, Tenant string }
	_ = json.Unmarshal(data, &fields) // not every noun has them
	id, text := cmp.Or(fields.ID, fields.Tenant+"/"+p.Noun.Name(item)), string(data)
	if p.Output.Template == "" && p.Output.Format == "table" {
		var cells []string
		for _, c := range p.columns {
			if c.Title != "age" {
				cells = append(cells, c.Value(item))
			}
		}
		text = strings.Join(cells, "\t")
	}
	before, known := p.known[id]
	p.known[id] = printed{item, text}
	switch {
	case !known:
		return id, p.write(watched{"added", item})
	case before.text != text:
		return id, p.write(watched{"changed", item})
	}
	return id, nil
}

func (p *Printer) remove(id string) error {
	before, known := p.known[id]
	if !known {
		return nil
	}
	delete(p.known, id)
	return p.write(watched{"removed", before.item})
}

// Instances takes instances from the changes themselves. That shows every state, and does not
// list thousands of instances again and again. Only the controller can search and page, though.
func Instances(ctx context.Context, c *client.Client, p *Printer, filter client.InstanceFilter, query client.Query, list func() ([]any, error)) error {
	if query != (client.Query{Sort: query.Sort}) {
		return p.Watch(ctx, c, list)
	}
	relist := func() error {
		items, err := list()
		if err != nil {
			return err
		}
		return p.replace(items)
	}
	err := relist()
	for err == nil || p.write != nil && errors.Is(err, cluster.ErrUnavailable) && ctx.Err() == nil {
		for change, failure := range c.Watch(ctx, api.ChangeInstance) {
			switch err = failure; {
			case err != nil:
			case change.Type == api.ChangeResync:
				err = relist()
			case change.Instance != nil && !change.Deleted && filter.Matches(*change.Instance):
				_, err = p.put(*change.Instance)
			default:
				if before, known := p.known[change.ID]; known && change.Instance != nil {
					p.known[change.ID] = printed{*change.Instance, before.text}
				}
				err = p.remove(change.ID)
			}
			if err != nil {
				break
			}
		}
		if err = cmp.Or(err, ctx.Err()); errors.Is(err, cluster.ErrUnavailable) {
			_ = wait.Sleep(ctx, time.Second) // the controller may watch, and still be unable to list
		}
	}
	return endOfWatch(err)
}
