package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/compose"
	"github.com/ciaocloud/ciao/cluster/compose/supply"
	"github.com/ciaocloud/ciao/cluster/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// downRun is one run of down.
type downRun struct {
	*liveProject
	volumes bool
	images  string           // --rmi
	grace   time.Duration    // --timeout; negative if it is not given
	files   *compose.Project // empty if there are none, or they do not translate
	log     io.Writer
}

func (m *composer) down() *cli.Command {
	d := downRun{grace: -1}
	return &cli.Command{
		Name: "down", ArgsUsage: "[SERVICE…]", Usage: "Delete the project's services, and keep its data",
		UsageText: "  ciao compose down\n  ciao compose -p shop down -v",
		Description: `It also deletes the workloads and old uploads that up has created. A service with data in a VOLUME
of its image is only stopped, unless you pass -v.`,
		Flags: append(ignoredFlags("remove-orphans"),
			&cli.BoolFlag{Name: "volumes", Aliases: []string{"v"}, Destination: &d.volumes, Usage: "also delete the project's volumes, with their data, and its secrets"},
			secondsFlag(&d.grace, "kill containers after this `TIME` instead of their stop_grace_period", "timeout", "t"),
			&cli.StringFlag{Name: "rmi", Destination: &d.images, Usage: "also delete the project's uploads; `WHICH` is local or all"}),
		BashComplete: m.completeServices,
		Action: func(run *cli.Context) error {
			if !slices.Contains([]string{"", "local", "all"}, d.images) {
				return terminal.Usage("--rmi %q: write local or all", d.images)
			}
			if d.grace > time.Duration(cluster.MaxStopGrace) {
				return terminal.Usage("--timeout must be at most %s", cluster.MaxStopGrace)
			}
			return m.inProfiles(func(ctx context.Context, p *liveProject, args []string, streams terminal.Streams) error {
				d.liveProject, d.log = p, streams.Err
				d.files = m.loadQuietly(run, len(p.inactive) == 0)
				err := d.run(ctx, args)
				if errors.Is(err, context.Canceled) {
					return reworded{err, "interrupted; the same command continues from here"}
				}
				return err
			})(run)
		},
	}
}

func (d *downRun) run(ctx context.Context, names []string) error {
	selected, err := d.selected(names)
	if err != nil {
		return err
	}
	if err := d.setGrace(ctx, selected); err != nil {
		return err
	}
	if err := d.removeServices(ctx, selected); err != nil {
		return err
	}
	d.noteSkipped(d.log, d.command())
	var unused []string
	for name, w := range d.workloads {
		if w.Project == d.Name && (len(names) == 0 && d.named(name) || slices.ContainsFunc(selected, func(s api.Service) bool { return s.Workload == name })) {
			unused = append(unused, w.ID)
		}
	}
	if err := errors.Join(deleteUnused(ctx, unused, d.client.DeleteWorkload), d.removeSecrets(ctx, selected, len(names) == 0)); err != nil {
		return err
	}
	all, err := d.client.Volumes(ctx)
	if err != nil {
		return err
	}
	staying := append(where(d.services, func(s api.Service) bool { return !slices.Contains(namesOf(selected, services.Name), s.Name) }), d.others...)
	own := where(all, func(v api.Volume) bool {
		if v.Project != d.Name || v.Ephemeral || d.files.IsExternal("volume", v.Name) {
			return false
		}
		return d.mountedBy(selected, v) || len(names) == 0 && (d.named(v.Name) || declares(d.files.Files, v))
	})
	var spared []api.Volume
	if len(d.inactive) > 0 { // only what the active services are known to use
		spares := func(v api.Volume) bool { return !d.mountedBy(selected, v) && !declares(d.files.Files, v) }
		spared, own = where(own, spares), slices.DeleteFunc(own, spares)
	}
	if slices.SortFunc(spared, nouns.ByName(volumes.Name)); len(spared) > 0 && d.volumes {
		notes(d.log)(fmt.Sprintf("kept volumes that no active service uses: %s; `ciao compose --profile '*' down -v` deletes them", strings.Join(namesOf(spared, volumes.Name), ", ")))
	}
	slices.SortFunc(own, nouns.ByName(volumes.Name))
	inUse := func(v api.Volume) bool { return d.mountedBy(staying, v) }
	if kept := where(own, inUse); len(kept) > 0 && d.volumes {
		fmt.Fprintln(d.log, "kept volumes that other services use:", strings.Join(namesOf(kept, volumes.Name), ", "))
	}
	own = slices.DeleteFunc(own, inUse)
	if err := d.removeVolumes(ctx, own); err != nil {
		return err
	}
	deleted, err := supply.Collect(ctx, d.client, d.Name, d.images != "")
	if len(deleted) > 0 {
		fmt.Fprintln(d.log, "deleted uploads:", strings.Join(deleted, ", "))
	}
	if len(d.services)+len(own)+len(spared)+len(deleted) == 0 {
		notes(d.log)(fmt.Sprintf("project %s has no services; `ciao compose ls` lists the projects", d.Name))
	}
	return err
}

func (d *downRun) command() string {
	if d.volumes {
		return "down -v"
	}
	return "down"
}

// removeServices deletes services. Those with VOLUME data are only stopped.
func (d *downRun) removeServices(ctx context.Context, selected []api.Service) error {
	keeps := func(s api.Service) bool { return !d.volumes && d.holdsData(s) && s.State != api.ServiceDeleting }
	kept := where(selected, keeps)
	if len(kept) == 0 {
		return d.delete(ctx, selected, d.log) // the controller orders them
	}
	for _, s := range kept {
		w := d.workloads[s.Workload]
		if len(w.Ports) == 0 {
			continue
		}
		w.Ports = nil
		if _, err := d.putWorkload(ctx, s, w); err != nil {
			fmt.Fprintf(d.log, "warning: %s keeps its ports: %s\n", composeName(s), terminal.Printable(err.Error()))
		}
	}
	for _, layer := range stopOrder(selected) {
		if err := d.stop(ctx, where(layer, keeps), true); err != nil {
			return err
		}
		if err := d.delete(ctx, slices.DeleteFunc(layer, keeps), d.log); err != nil {
			return err
		}
	}
	for _, s := range kept {
		fmt.Fprintf(d.log, "%s: stopped and kept, because it has data in a VOLUME of its image; up starts it again, and `down -v` deletes it\n", composeName(s))
	}
	return nil
}

// adoptionTimeout bounds the wait for instances to adopt a new grace period.
const adoptionTimeout = 5 * time.Second

// setGrace applies --timeout to the running services. If one is kept, the next up restores its
// grace period.
func (d *downRun) setGrace(ctx context.Context, selected []api.Service) error {
	if d.grace < 0 {
		return nil
	}
	active := func(i api.Instance) bool { return i.State == cluster.Active }
	revisions := map[string]uint64{}
	for _, s := range selected {
		if s.State == api.ServiceDeleting || !slices.ContainsFunc(d.instances[s.Name], active) {
			continue
		}
		w := d.workloads[s.Workload]
		w.StopGrace = d.grace.String()
		applied, err := d.putWorkload(ctx, s, w)
		if err != nil {
			return fmt.Errorf("apply --timeout to %s: %w; run down without it", composeName(s), err)
		}
		d.workloads[s.Workload], revisions[s.Name] = w, applied.Revision
	}
	limited, cancel := context.WithTimeout(ctx, adoptionTimeout)
	defer cancel()
	err := d.client.OnChange(limited, []string{"instance"}, func() (bool, error) {
		members, err := d.client.Instances(limited, client.InstanceFilter{Labels: []string{projectLabel + "=" + d.Name}})
		return !slices.ContainsFunc(members, func(i api.Instance) bool { return active(i) && i.Revision < revisions[i.Service] }), err
	})
	if err != nil && ctx.Err() == nil {
		fmt.Fprintln(d.log, "warning: instances with an unfinished update keep their stop_grace_period")
	}
	return ctx.Err()
}

// putWorkload gives a service an edited copy of its workload. A change of ports or of the grace
// period restarts nothing.
func (p *liveProject) putWorkload(ctx context.Context, s api.Service, w api.Workload) (api.Applied, error) {
	var recipe api.CreateWorkload
	shown, err := json.Marshal(w)
	if err := errors.Join(err, json.Unmarshal(shown, &recipe)); err != nil {
		return api.Applied{}, err
	}
	return p.client.PutService(ctx, s.Name, api.PutService{
		Workload:  s.Workload,
		Recipe:    &recipe,
		Project:   s.Project,
		Labels:    s.Labels,
		Update:    s.Update,
		OnLost:    s.OnLost,
		Aliases:   s.Aliases,
		DependsOn: s.DependsOn,
	})
}

// delete deletes services that are in start order, and waits until they are gone.
func (p *liveProject) delete(ctx context.Context, doomed []api.Service, log io.Writer) error {
	for _, s := range slices.Backward(doomed) {
		if s.State == api.ServiceDeleting {
			continue
		}
		if err := unlessGone(p.client.DeleteService(ctx, s.ID)); err != nil {
			return err
		}
	}
	for _, s := range slices.Backward(doomed) {
		line := newProgress(log)
		_, err := p.client.WaitServices(ctx, []client.ServiceGoal{{Name: s.ID, Gone: true}}, func(now api.Service) {
			if line.due() {
				line.draw("%.79s", terminal.Printable(composeName(s)+": stopping; "+now.Reason))
			}
		})
		if line.end(); err != nil {
			return err
		}
		fmt.Fprintf(log, "%s: deleted\n", composeName(s))
	}
	return nil
}

// removeSecrets treats secrets as data: the cluster may have the only copy of the password that a
// kept database needs.
func (d *downRun) removeSecrets(ctx context.Context, selected []api.Service, whole bool) error {
	all, err := d.client.Secrets(ctx)
	own := where(all, func(secret api.Secret) bool {
		read := slices.ContainsFunc(selected, func(s api.Service) bool { return slices.Contains(d.workloads[s.Workload].Secrets, secret.Name) })
		declared := slices.ContainsFunc(d.files.Secrets, func(s compose.Secret) bool { return s.Name == secret.Name })
		return secret.Project == d.Name && (read || whole && (declared || len(d.inactive) == 0)) && !d.files.IsExternal("secret", secret.Name)
	})
	if err != nil || len(own) == 0 {
		return err
	}
	if d.volumes {
		return deleteUnused(ctx, namesOf(own, func(s api.Secret) string { return s.ID }), d.client.DeleteSecret)
	}
	names := namesOf(own, func(s api.Secret) string { return s.Name })
	slices.Sort(names)
	fmt.Fprintf(d.log, "kept secrets: %s; `down -v` deletes them\n", strings.Join(names, ", "))
	return nil
}

// deleteUnused deletes resources, and skips those that are still in use.
func deleteUnused(ctx context.Context, refs []string, remove func(context.Context, string) error) error {
	for _, ref := range refs {
		if err := unlessGone(remove(ctx, ref)); err != nil && !errors.Is(err, cluster.ErrConflict) {
			return err
		}
	}
	return nil
}

func (d *downRun) removeVolumes(ctx context.Context, own []api.Volume) error {
	if !d.volumes {
		if len(own) > 0 {
			fmt.Fprintf(d.log, "kept volumes: %s; `down -v` deletes them\n", strings.Join(namesOf(own, volumes.Name), ", "))
		}
		return nil
	}
	deleted, err := deleteVolumes(ctx, d.client, own, d.log)
	if len(deleted) > 0 {
		fmt.Fprintln(d.log, "deleted volumes:", strings.Join(deleted, ", "))
	}
	return err
}

// volumeTimeout bounds the wait for nodes to delete volumes.
const volumeTimeout = 5 * time.Minute

// deleteVolumes deletes volumes that are not in use, and waits until their names are free.
func deleteVolumes(ctx context.Context, c *client.Client, doomed []api.Volume, log io.Writer) (deleted []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, volumeTimeout)
	defer cancel()
	for _, v := range doomed {
		switch err := unlessGone(c.DeleteVolume(ctx, v.ID)); {
		case errors.Is(err, cluster.ErrConflict):
			fmt.Fprintln(log, "kept", terminal.Printable(strings.ReplaceAll(err.Error(), v.ID, v.Name)))
		case err != nil:
			return deleted, err
		default:
			deleted = append(deleted, v.Name)
		}
	}
	for _, name := range deleted {
		if err := c.AwaitNoVolume(ctx, name); err != nil {
			return nil, err
		}
	}
	return deleted, nil
}
