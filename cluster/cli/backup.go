package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/lists"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var backups = declare(nouns.Backups, noun{
	example:     "db-20270101-030000",
	listUsage:   "List backups",
	removeUsage: "Delete backups, or cancel unfinished ones",
})

func (s *session) backup() *cli.Command {
	var request api.StartBackup
	var wait waitFlags
	var ref string
	var verify bool
	return s.output.For(&cli.Command{
		Name:  "backup",
		Usage: "Back up instances and volumes now, or verify their backups",
		UsageText: `  ciao backup --wait
  ciao backup --repository offsite --instance db
  ciao backup --verify --wait`,
		Description: "It uses all of the tenant's repositories. `ciao store backup` saves the controller's store.",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "repository", Destination: &ref, Action: terminal.NotEmpty("repository"), Usage: "only to this `REPOSITORY`"},
			terminal.Repeated(&cli.StringFlag{Name: "instance", Usage: "only this `INSTANCE` with its volumes; may be repeated"}, &request.Instances),
			terminal.Repeated(&cli.StringFlag{Name: "volume", Usage: "only this `VOLUME`; may be repeated"}, &request.Volumes),
			&cli.BoolFlag{Name: "verify", Destination: &verify, Usage: "make no backup, but read and check all stored data"},
			&cli.BoolFlag{Name: "wait", Destination: &wait.wait, Usage: "wait until it is done; fail if anything is missed or damaged"},
			wait.limit(24*time.Hour, "longest `TIME` to wait"),
		},
		Action: s.user(func(ctx context.Context, c *client.Client, _ []string, streams terminal.Streams) error {
			start := func(r api.Repository) (api.Repository, error) {
				if !wait.wait {
					return c.StartBackup(ctx, r.ID, request)
				}
				return settled(ctx, wait, r, nil, func(ctx context.Context) (api.Repository, error) { return c.StartBackupInTurn(ctx, r, request) })
			}
			await := c.AwaitBackup
			if verify {
				start, await = func(r api.Repository) (api.Repository, error) { return c.VerifyRepository(ctx, r.ID) }, c.AwaitVerification
			}
			if verify && len(request.Instances)+len(request.Volumes) > 0 {
				return terminal.Usage("--verify checks whole repositories; omit --instance and --volume")
			}
			chosen, err := c.ChooseRepositories(ctx, ref, !verify)
			if err != nil {
				return repositories.hint(ctx, c, ref, err)
			}
			var started []api.Repository
			var problem error
			for _, r := range chosen {
				if r, err = start(r); err == nil {
					started = append(started, r)
				}
				problem = also(problem, repositories.hint(ctx, c, "", err))
			}
			for n, r := range started {
				started[n], err = settled(ctx, wait, r, nil, func(ctx context.Context) (api.Repository, error) {
					defer showRepositoryProgress(ctx, c, r, streams)()
					return await(ctx, r)
				})
				if problem = also(problem, err); wait.wait && !verify {
					warnings, _ := c.RunWarnings(ctx, started[n]) // `show backup` has them, too
					for _, warning := range warnings {
						display.Tell(streams.Err, "warning: %s", terminal.Printable(warning))
					}
				}
			}
			if len(started) == 0 {
				return problem
			}
			return also(problem, terminal.List(streams.Out, s.output, started, columnsOf(nouns.Repositories)))
		}),
	})
}

// showRepositoryProgress updates a progress line on the terminal until stop is called.
func showRepositoryProgress(ctx context.Context, c *client.Client, r api.Repository, streams terminal.Streams) (stop func()) {
	line := display.NewProgress(streams.Err)
	if !line.Due() {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		c.FollowProgress(ctx, r, func(r api.Repository, active []api.Backup) {
			line.Draw("%.79s", terminal.Printable(r.Name+": "+nouns.RepositoryProgress(r, active)))
		})
	}()
	return func() { cancel(); <-done; line.End() }
}

// showBackup adds the commands that read a backup without ciao.
func (s *session) showBackup() *cli.Command {
	const usage = "Show details of backups, and how restic reads them"
	return s.output.For(backups.withNames(s, "show", usage, s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
		all, problem := found(ctx, c, backups, args, nouns.Backups.Get)
		if len(all) == 0 {
			return problem
		}
		problem = also(problem, terminal.ShowAll(streams.Out, s.output, all, detailsOf(nouns.Backups)))
		for _, b := range all {
			if commands := nouns.ResticCommands(b); len(commands) > 0 && s.output.Template == "" && s.output.Format == "table" {
				fmt.Fprintf(streams.Out, "\nTo read %s without ciao:\n  %s\n", b.Name, strings.Join(lists.Map(commands, terminal.Printable), "\n  "))
			}
		}
		return problem
	})))
}
