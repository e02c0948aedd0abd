package recoverytest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/internal/require"
)

// patience is how long the user waits for a command before interrupting it.
const patience = 20 * time.Second

var (
	errUnknownCommand = errors.New("the model does not know this command")
	errNoTarget       = errors.New("there is nothing to do this to")
)

// command is a command line of ciao, or an event. In place of a copy, #1 is the newest, #2 the one
// before it, and so on. Without a node, evacuate means the one that died last.
type command []string

// word returns the word at a position; empty if there is none.
func (c command) word(at int) string {
	if at < len(c) {
		return c[at]
	}
	return ""
}

func (c command) has(flag string) bool { return slices.Contains(c, flag) }

func (c command) value(flag string) string {
	if !c.has(flag) {
		return ""
	}
	return c.word(slices.Index(c, flag) + 1)
}

func second[T any](_ T, err error) error { return err }

func (w *world) run(line string) error {
	ctx, cancel := context.WithTimeout(w.t.Context(), patience)
	defer cancel()
	c := command(strings.Fields(line))
	switch c[0] {
	case "days":
		days, err := strconv.Atoi(c.word(1))
		w.passDays(days)
		return err
	case "slow-restores":
		defer w.oracle.lock()()
		w.fleet.slowRestores = true
		return nil
	case "new-leader":
		w.resign()
		w.lead()
		return nil
	case "kill":
		return w.kill(c.word(1))
	case "return":
		return w.revive()
	case "follow":
		return w.follow(ctx, c.word(1))
	case "status":
		return w.statusMentions(ctx, strings.Join(c[1:], " "))
	case "refused":
		if text := strings.Join(c[1:], " "); !strings.Contains(fmt.Sprint(w.refusal), text) {
			return fmt.Errorf("the last refusal does not mention %q", text)
		}
		return nil
	case "compose":
		return w.compose(ctx, c)
	case "backup":
		return second(w.user.StartBackup(ctx, "local", api.StartBackup{Instances: strings.Fields(c.value("--instance")), Volumes: strings.Fields(c.value("--volume"))}))
	case "rollback":
		return w.rollBack(ctx, c)
	case "move":
		if !strings.HasPrefix(c.word(1), "-") {
			c = slices.Insert(c, 1, "--instance")
		}
		return second(w.operator.ForTenant(w.tenant).CreateMove(ctx, api.NewMove{Instance: c.value("--instance"), Volume: c.value("--volume"), To: c.value("--to")}))
	case "evacuate":
		return w.evacuate(ctx, c)
	case "uncordon":
		return w.uncordon(ctx)
	}
	return w.change(ctx, c)
}

// change runs the commands of the form VERB NOUN NAME.
func (w *world) change(ctx context.Context, c command) error {
	user, name := w.user, c.word(2)
	if c.has("--purge") {
		user = user.Purging()
	}
	switch c[0] + " " + c.word(1) {
	case "create snapshot":
		return second(user.CreateSnapshot(ctx, api.CreateSnapshot{Instance: c.value("--instance"), Volume: c.value("--volume")}))
	case "stop instance":
		return second(user.StopInstance(ctx, name))
	case "start instance":
		return w.givingUp(func() error { return second(user.StartInstance(ctx, name)) }, name)
	case "restart instance":
		return second(user.RestartInstance(ctx, name))
	case "delete instance":
		return w.givingUp(func() error { return second(user.DeleteInstance(ctx, name)) }, name)
	case "delete volume":
		return w.givingUp(func() error { return user.DeleteVolume(ctx, name) }, name)
	case "delete snapshot":
		return user.DeleteSnapshot(ctx, w.pick(name, w.isSnapshot).id)
	case "delete backup":
		return w.deleteBackup(ctx, user, w.pick(name, w.oracle.isListed), c.has("--purge"))
	case "undelete backup":
		return w.undeleteBackup(ctx, name)
	case "undelete instance", "undelete volume":
		return w.undelete(ctx, c)
	case "resize volume":
		v, _ := state.PeekVolume(w.Latest(), w.tenant, name)
		return second(user.ConfigureVolume(ctx, name, api.ConfigureVolume{SizeMiB: v.SizeMiB + 64}))
	}
	return fmt.Errorf("%w: %s", errUnknownCommand, c)
}

// givingUp runs a command by which the user gives data up, unless it is refused.
func (w *world) givingUp(run func() error, names ...string) error {
	undo := w.oracle.giveUp(names...)
	err := run()
	if err != nil {
		undo()
	}
	return err
}

func (w *world) isSnapshot(c *dataCopy) bool { return state.Snapshots.Has(w.Latest(), c.id) }

// pick finds a copy by its name, or by its position among those that qualify. If there is none, the
// result has an id that the cluster does not know.
func (w *world) pick(ref string, qualifies func(*dataCopy) bool) *dataCopy {
	all := slices.DeleteFunc(slices.Clone(w.oracle.copies), func(c *dataCopy) bool { return !qualifies(c) })
	if n, err := strconv.Atoi(strings.TrimPrefix(ref, "#")); err == nil && len(all) > 0 {
		return all[max(0, len(all)-n)]
	}
	s, _ := state.Snapshots.Find(w.Latest(), w.tenant, strings.TrimPrefix(ref, "snapshot/"))
	b, _ := state.Backups.Find(w.Latest(), w.tenant, strings.TrimPrefix(ref, "backup/"))
	deleted, _ := state.DeletedBackups.Find(w.Latest(), w.tenant, ref)
	return cmp.Or(w.oracle.copy(cmp.Or(s.ID, b.ID, deleted.ID)), &dataCopy{id: "none"})
}

// find returns the id and the node of a volume or an instance.
func (w *world) find(name string) (id, node string) {
	if v, found := state.PeekVolume(w.Latest(), w.tenant, name); found {
		return v.ID, v.Node
	}
	i, _ := state.Instances.Find(w.Latest(), w.tenant, name)
	return i.ID, i.Node
}

func (w *world) compose(ctx context.Context, c command) error {
	files, err := w.load(w.file.String())
	require.NoError(w.t, err)
	p, err := project.Find(ctx, w.user, files.Identity, nil)
	require.NoError(w.t, err)
	if c[1] == "up" {
		if c.has("--force") {
			defer func() { w.oracle.giveUp(database) }() // also if the update outlasts the command
			w.oracle.giveUp(database)
		}
		return second(p.Up(ctx, files, project.UpOptions{RemoveOrphans: true, Force: c.has("--force"), Recreate: c.has("--force-recreate")}))
	}
	names := slices.DeleteFunc(slices.Clone(c[2:]), func(word string) bool { return word[0] == '-' })
	selected, err := p.Select(names)
	if err != nil {
		return err
	}
	switch c[1] {
	case "down":
		if c.has("-v") {
			all := append([]string{"shop-state"}, databaseHolders...)
			defer func() { w.oracle.giveUp(all...) }() // also what a rollback restores meanwhile
			w.oracle.giveUp(all...)
		}
		return p.PlanDown(selected, project.DownOptions{Files: files, Partial: len(names) > 0, Volumes: c.has("-v")}).Run(ctx)
	case "stop":
		return p.Stop(ctx, selected, nil)
	case "start":
		return p.Start(ctx, selected, 0)
	}
	return fmt.Errorf("%w: %s", errUnknownCommand, c)
}

func (w *world) rollBack(ctx context.Context, c command) error {
	id, _ := w.find(c.word(2))
	request := api.Rollback{To: c.value("--to"), Retry: c.has("--retry"), Discard: c.has("--discard")}
	check := func() {}
	switch request.To {
	case "":
	case "latest":
		check = w.oracle.expectRollback(id, nil)
		if w.calm {
			w.oracle.delegate(w.oracle.targetsOf(id))
		}
	default:
		from := w.pick(request.To, func(c *dataCopy) bool { return w.isSnapshot(c) || w.oracle.isListed(c) })
		request.To, check = from.id, w.oracle.expectRollback(id, from)
	}
	begin := w.user.RollBackInstance
	if c[1] == "volume" {
		begin = w.user.RollBackVolume
	}
	restore, err := begin(ctx, c.word(2), request)
	if err == nil {
		w.afterRestores(check, restore.ID)
	}
	return err
}

// afterRestores makes the step's result that of its restores, and checks them if they succeed.
func (w *world) afterRestores(check func(), ids ...string) {
	w.outcome = append(w.outcome, func() error {
		for _, id := range ids {
			if r, _ := state.Restores.Get(w.Latest(), id); r.State != cluster.CopyReady {
				return fmt.Errorf("the restore of %s is %s: %s", r.Target, r.State, r.Reason)
			}
		}
		check()
		return nil
	})
}

func (w *world) undelete(ctx context.Context, c command) error {
	result, err := w.user.Undelete(ctx, c[1], c.word(2), api.Undelete{Replace: c.has("--replace"), As: c.value("--as")})
	w.afterRestores(func() {}, strings.Fields(result.Restore)...)
	return err
}

func (w *world) deleteBackup(ctx context.Context, user *client.Client, c *dataCopy, purge bool) error {
	err := user.DeleteBackup(ctx, c.id)
	if err == nil {
		defer w.oracle.lock()()
		c.deleted, c.purged = true, purge
		for _, d := range c.parts {
			if l, lost := w.oracle.lost[d.line]; lost && !w.oracle.backedUp(d.line) {
				w.oracle.lost[d.line] = loss{node: l.node}
			}
		}
	}
	return err
}

func (w *world) undeleteBackup(ctx context.Context, ref string) error {
	c := w.pick(ref, func(c *dataCopy) bool { return c.undoable() && !w.oracle.isListed(c) })
	err := second(w.user.UndeleteBackup(ctx, c.id))
	defer w.oracle.lock()()
	if c.deleted = c.deleted && err != nil; err != nil && c.undoable() {
		w.oracle.fail(restorable, "%v cannot be undeleted: %v", c, err)
	}
	return err
}

// kill powers off the node of a volume or an instance. One compute node always stays.
func (w *world) kill(name string) error {
	_, id := w.find(name)
	n := w.fleet.node(id)
	if n == nil || n.dead || len(w.away) == 2 {
		return errNoTarget
	}
	w.oracle.note("    %s dies", n.name)
	w.away = append(w.away, n)
	w.fleet.kill(n)
	return nil
}

// revive boots the node that has been dead for longest.
func (w *world) revive() error {
	if len(w.away) == 0 {
		return errNoTarget
	}
	w.fleet.revive(w.away[0])
	w.away = w.away[1:]
	return nil
}

// uncordon ends the evacuation of all connected nodes.
func (w *world) uncordon(ctx context.Context) (err error) {
	for n := range state.EvacuatedNodes(w.Latest()) {
		if n.State != cluster.NodeMissing {
			err = errors.Join(err, second(w.operator.RestoreNode(ctx, n.ID)))
		}
	}
	return err
}

func (w *world) evacuate(ctx context.Context, c command) error {
	if c.has("--with-data") {
		_, node := w.find(database)
		return second(w.operator.EvacuateNodeWithData(ctx, node, cluster.MoveOptions{}))
	}
	if len(w.away) == 0 {
		return errNoTarget
	}
	n := w.away[len(w.away)-1]
	if first := w.away[0]; c.has(first.name) || c.has(first.id) {
		n = first
	}
	lost := w.oracle.lose(n.id)
	if !c.has("--restore") {
		result, err := w.operator.EvacuateNode(ctx, n.id, true)
		hadVolumeData := slices.ContainsFunc(lost, func(h holder) bool { return h.name == database && h.node == n.id })
		if err == nil && hadVolumeData && !strings.Contains(fmt.Sprint(result.Unrestored), database) {
			return errors.New("the command does not report the lost VOLUME data")
		}
		return err
	}
	check := w.oracle.expectRecovery(lost)
	for _, h := range lost {
		if w.calm {
			w.oracle.delegate([]string{h.id})
		}
	}
	result, err := w.operator.RecoverNode(ctx, n.id)
	synctest.Wait()
	for _, line := range result.Unrestored {
		w.oracle.note("    not restored: %s", line)
	}
	if err == nil {
		w.afterRestores(func() { check(strings.Join(result.Unrestored, "; ")) }, result.Restores...)
	}
	return err
}
