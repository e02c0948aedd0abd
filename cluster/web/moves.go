package web

import (
	"cmp"
	"errors"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/sorting"
)

var movePages = pagesOf(movesBySubject(), nounPages{
	word:     "move",
	prefix:   "Move of ",
	byID:     true,
	about:    "An operator can move an instance with its data, a volume or a snapshot to another node, and a member can move a volume to another storage. Unfinished and recent moves appear here.",
	columns:  "name, phase, from node, to node, progress, age",
	omit:     []string{"warnings"},
	template: "move.html",
}, itemHooks[api.Move]{
	buttons: cancelButton,
})

// movesBySubject labels moves by their subjects, and lists the newest first.
func movesBySubject() nouns.Noun[api.Move] {
	n := nouns.Moves
	n.Name = func(m api.Move) string { return m.Name }
	n.Order = func(a, b api.Move) int { return nouns.Moves.Order(b, a) }
	return n
}

func cancelButton(r *request, m api.Move) []button {
	if !m.Cancellable() {
		return nil
	}
	if m.Storage != "" {
		return []button{{Label: "Cancel move", Path: r.Path("volumes", m.Subject, "cancel-conversion"), Post: true, operation: "cancel-conversion"}}
	}
	return []button{{Label: "Cancel move", Path: r.Path("moves", m.ID, "cancel"), Post: true, operation: "cancel-move"}}
}

// moveButton returns the button on the page of a volume or a snapshot, unless that is on no node.
func moveButton(r *request, plural, id, node, move string) []button {
	if node == "" || move != "" || r.Tenant.ID == "" || r.PathValue("ref") == "" {
		return nil
	}
	return []button{{Label: "Move…", Path: r.Path(plural, id, "move"), operation: "create-move"}}
}

func (s *Site) moveRoutes() {
	movePages.register(s)
	s.action("/t/{tenant}/moves/{ref}/cancel", cancelMove, movePages.detail)
	s.form("/volumes/{ref}/convert", convertVolumeForm, convertVolume)
	s.action("/t/{tenant}/volumes/{ref}/cancel-conversion", cancelConversion, volumePages.detail)
	for _, kind := range []movable{"instance", "volume", "snapshot"} {
		s.form("/"+string(kind)+"s/{ref}/move", kind.form, kind.move)
	}
}

func cancelMove(r *request) (outcome, error) {
	m, err := r.Client.CancelMove(r.Context(), r.PathValue("ref"))
	return outcome{to: r.Path("moves", m.ID), notice: "The move is being cancelled."}, err
}

// A movable is "instance", "volume" or "snapshot". Its methods are the form that moves one.
type movable string

// moveForm is the data of new-move.html.
type moveForm struct {
	Kind    movable
	Name    string
	Node    string
	VM      bool // a virtual machine moves
	Targets []option
}

func (kind movable) find(r *request) (moveForm, error) {
	switch ref := r.PathValue("ref"); kind {
	case "instance":
		i, err := r.Client.Instance(r.Context(), ref)
		return moveForm{Kind: kind, Name: i.Name, Node: i.Node, VM: i.Kind == cluster.KindVM}, err
	case "volume":
		v, err := volumePages.get(r)
		return moveForm{Kind: kind, Name: volumePages.untyped.Name(v), Node: v.Node, VM: v.Content == cluster.ContentDisk && v.Instance != ""}, err
	}
	s, err := snapshotPages.get(r)
	return moveForm{Kind: kind, Name: s.Name, Node: s.Node}, err
}

func (kind movable) form(r *request) (page, error) {
	if err := r.need("create-move"); err != nil {
		return page{}, err
	}
	f, err := kind.find(r)
	if err != nil {
		return page{}, err
	}
	nodes, err := r.Client.Nodes(r.Context(), "compute")
	sorting.Sort(nodes, nouns.ByName(nouns.Nodes.Name))
	to := ""
	for _, n := range nodes {
		if n.ID == f.Node || n.State != cluster.NodeReady || n.Evacuated {
			continue
		}
		f.Targets = append(f.Targets, option{n.ID, cmp.Or(n.Hostname, n.ID)})
		if n.ID == r.text("to") {
			to = cmp.Or(n.Hostname, n.ID)
		}
	}
	words := []string{"move", "--" + string(kind), f.Name}
	if kind == "instance" {
		words = []string{"move", f.Name}
	}
	words = append(words, flags("--to", to, "--max-pause", r.text("max_pause"), "--bandwidth", r.text("bandwidth"))...)
	if r.Value("restart") != "" {
		words = append(words, "--restart")
	}
	plural := string(kind) + "s"
	return page{
		template: "new-move.html",
		Title:    "Move " + f.Name,
		Crumbs:   []link{{Title: capitalized(plural), Path: r.Path(plural)}, {Title: f.Name, Path: r.Path(plural, f.Name)}},
		Command:  r.command(words...),
		Data:     f,
		watch:    []string{api.ChangeTenant}, // the stream only updates the command
	}, err
}

func (kind movable) move(r *request) (outcome, error) {
	wanted := api.NewMove{To: r.text("to")}
	switch ref := r.PathValue("ref"); kind {
	case "instance":
		wanted.Instance = ref
	case "volume":
		wanted.Volume = ref
	default:
		wanted.Snapshot = ref
	}
	var err error
	if wanted.MoveOptions, err = moveOptions(r); err != nil {
		return outcome{}, err
	}
	m, err := r.Client.CreateMove(r.Context(), wanted)
	return outcome{to: r.Path("moves", m.ID), notice: "The move has begun."}, err
}

// moveOptions reads the fields restart, max_pause and bandwidth.
func moveOptions(r *request) (options cluster.MoveOptions, err error) {
	var problems cluster.Problems
	options.Restart = r.Value("restart") != ""
	if text := r.text("max_pause"); text != "" {
		options.MaxPause, err = nouns.ParsePause(text)
		problems.AddIf(err != nil, "longest pause", "%v", err)
	}
	if text := r.text("bandwidth"); text != "" {
		options.Bandwidth, err = nouns.ParseBandwidth(text)
		problems.AddIf(err != nil, "bandwidth", "%v", err)
	}
	return options, problems.Err()
}

// unfinishedMove returns the move with an id, or nil.
func (r *request) unfinishedMove(id string) *api.Move {
	if id == "" {
		return nil
	}
	m, err := r.Client.Move(r.Context(), id)
	if err != nil || m.Phase.Ended() { // the page is useful without it
		return nil
	}
	return &m
}

// maxNodeMoves is how many moves a node's page lists.
const maxNodeMoves = 20

// nodeMove is a move on the page of its source or its target.
type nodeMove struct {
	api.Move
	Address, TenantName string
	Leaves              bool
	Peer                string // the name of its other node
	Note                string
}

// movesOf returns the moves from and to a node: those under way, then queued ones, then the newest.
func (r *request) movesOf(node string) ([]nodeMove, error) {
	all, err := r.Client.Moves(r.Context())
	if err != nil && !errors.Is(err, cluster.ErrNotFound) { // an older controller has none
		return nil, err
	}
	all = slices.DeleteFunc(all, func(m api.Move) bool { return m.From != node && m.To != node })
	rank := func(m api.Move) int {
		switch {
		case m.Phase.Ended():
			return 2
		case m.Phase == cluster.MovePending:
			return 1
		}
		return 0
	}
	sorting.Sort(all, func(a, b api.Move) int { return cmp.Or(rank(a)-rank(b), movePages.untyped.Order(a, b)) })
	all = all[:min(len(all), maxNodeMoves)]
	var ids []string
	for _, m := range all {
		ids = append(ids, m.Tenant, m.From, m.To)
	}
	names := r.names(ids...)
	return mapped(all, func(m api.Move) nodeMove {
		row := nodeMove{Move: m, TenantName: named(m.Tenant, names), Leaves: m.From == node, Peer: named(m.From, names)}
		if m.Storage != "" {
			row.Peer = "storage " + string(m.Storage)
		} else if row.Leaves {
			row.Peer = named(m.To, names)
		}
		row.Address, row.Note = pathIn(row.TenantName, "moves", m.ID), cmp.Or(nouns.MoveProgress(m), named(m.Reason, names))
		return row
	}), nil
}
