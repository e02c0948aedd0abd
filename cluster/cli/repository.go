package cli

import (
	"context"
	"fmt"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/host"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/internal/cron"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// generatedPassword matches the results of client.GeneratePassword.
var generatedPassword = lazyregexp.New(`^\s*[A-Z2-7]{52}\s*$`)

var repositories = declare(nouns.Repositories, noun{
	example:     "offsite",
	listUsage:   "List the repositories for backups",
	removeUsage: "Stop using repositories; their backups stay stored",
})

func repositoryFlags(password string, more ...cli.Flag) []cli.Flag {
	file := func(name, usage string) cli.Flag {
		return &cli.StringFlag{Name: name, TakesFile: true, Action: terminal.NotEmpty(name), Usage: usage}
	}
	return append([]cli.Flag{
		file("password-file", password),
		file("credentials", "env `FILE` with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"),
		file("ca-file", "`FILE` with the certificate of the server's CA"),
		&cli.StringFlag{Name: "schedule", Usage: "back up at these `TIMES`: five cron fields, or @daily, @hourly, …"},
		&cli.StringFlag{Name: "time-zone", Usage: "`ZONE` of the schedule and of --keep; UTC by default"},
		&cli.StringFlag{Name: "keep", Usage: "`RULES` such as last=3,daily=7,weekly=4,monthly=12; all by default"},
		&cli.BoolFlag{Name: "cluster", Usage: "the repository of the whole cluster (root on the controller's machine)"},
		host.ConfigFlag(new(string)),
	}, more...)
}

// repositorySettings reads the flags that are set, and the files that they name. If generated is
// not nil, a missing password file is created after everything else is validated, and *generated is
// set.
func repositorySettings(run *cli.Context, generated *bool) (settings api.RepositorySettings, err error) {
	for name, into := range map[string]**string{"schedule": &settings.Schedule, "time-zone": &settings.TimeZone} {
		if run.IsSet(name) {
			*into = new(run.String(name))
		}
	}
	password := func(name string) (_ string, err error) {
		if generated != nil {
			if generatedPassword.MatchString(name) {
				return "", terminal.Usage("this is a password, not a path; name the file that contains it")
			}
			if *generated, err = client.GeneratePasswordFile(name); err != nil {
				return "", err
			}
		}
		return config.LoadPassword(name)
	}
	readFlag(run, "keep", &settings.Keep, nouns.ParseRetention, &err)
	var credentials *config.S3Credentials
	readFlag(run, "credentials", &credentials, config.LoadS3Credentials, &err)
	settings.Credentials = (*api.S3Credentials)(credentials)
	readFlag(run, "ca-file", &settings.CA, config.LoadText, &err)
	readFlag(run, "password-file", &settings.Password, password, &err)
	return settings, err
}

// readFlag parses a flag if it is set, unless an earlier flag was invalid.
func readFlag[T any](run *cli.Context, name string, into **T, read func(string) (T, error), failure *error) {
	if *failure == nil && run.IsSet(name) {
		value, err := terminal.Interruptible(run.Context, func() (T, error) { return read(run.String(name)) })
		*into, *failure = &value, cluster.Wrap(host.WithoutFileName(err), "--%s", name)
	}
}

// prove returns the proof that --cluster needs for a request; empty without that flag.
func (s *session) prove(run *cli.Context, request any) (string, error) {
	if !run.Bool("cluster") {
		return "", nil
	}
	local, err := s.host.OpenLocalStore(run, run.String("config"))
	if err != nil {
		return "", err
	}
	return local.Prove(request)
}

// ownerOfRepository drops the default tenant for --cluster, whose repository belongs to none.
func (s *session) ownerOfRepository(run *cli.Context, c *client.Client) *client.Client {
	if run.Bool("cluster") && s.config.Tenant == "" {
		return c.ForTenant("")
	}
	return c
}

func (s *session) createRepository() *cli.Command {
	return s.output.For(&cli.Command{
		Name:      "repository",
		ArgsUsage: "NAME ADDRESS",
		Usage:     "Create a repository for backups, or attach an existing one",
		UsageText: `  ciao create repository offsite s3:https://s3.example.com/shop --credentials s3.env \
      --password-file offsite.key --schedule '0 3 * * *' --keep daily=7,weekly=4
  sudo ciao create repository vault /mnt/backup --cluster --password-file vault.key`,
		Description: `An existing repository is read-only until it is taken over. With --admin and --tenant, ADDRESS
may be a private host, or a directory that all nodes mount. So it may with --cluster, which backs
up everything each night, and keeps last=3,daily=7,weekly=4,monthly=3 by default.`,
		Flags: repositoryFlags("`FILE` with the password; generated if it does not exist"),
		Action: func(run *cli.Context) error {
			if !run.IsSet("password-file") {
				return terminal.Usage("--password-file is missing; name a new file, and a password is generated into it")
			}
			return shown(s, run.Bool("cluster"), detailsOf(nouns.Repositories), func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) (r api.Repository, err error) {
				request := api.CreateRepository{Name: args[0], Address: args[1], Cluster: run.Bool("cluster")}
				if _, err = s.prove(run, nil); err != nil { // before a password is generated
					return r, err
				}
				var generated bool
				if request.RepositorySettings, err = repositorySettings(run, &generated); err != nil {
					return r, err
				}
				if request.Proof, err = s.prove(run, request); err != nil {
					return r, err
				}
				r, err = s.ownerOfRepository(run, c).CreateRepository(ctx, request)
				display.Warn(streams.Err, cron.Warnings("repository "+r.Name, r.ID, r.Schedule)...)
				switch file := run.String("password-file"); { // never printed: it may be a password
				case generated && cluster.CauseOf(err) == cluster.CausePassword:
					return r, also(fmt.Errorf("%w: a repository exists at that address, but the --password-file does not; name the file with its password", cluster.ErrInvalid), os.Remove(file))
				case generated && err != nil: // the repository may have been initialized with it
					fmt.Fprintln(streams.Err, "The --password-file did not exist, so it now has a new password. That opens no earlier repository.")
				case generated:
					fmt.Fprintln(streams.Err, "The --password-file did not exist, so it now has a new password. Keep a copy elsewhere: without it, nobody can read the backups.")
				}
				if err != nil || !r.ReadOnly {
					return r, err
				}
				fmt.Fprintf(streams.Err, "The repository exists, so it is attached read-only. If no other cluster writes to it:\n  ciao update repository %s --take-over\n", r.Name)
				defer showRepositoryProgress(ctx, c, r, streams)()
				return c.AwaitRepository(ctx, r)
			})(run)
		},
	})
}

func (s *session) updateRepository() *cli.Command {
	return s.output.For(&cli.Command{
		Name:      "repository",
		ArgsUsage: "REPOSITORY",
		Usage:     "Change a repository's schedule, retention or credentials",
		UsageText: `  ciao update repository offsite --schedule @hourly --keep hourly=24,daily=7
  ciao update repository offsite --take-over`,
		Description: "A new --keep applies at the end of the next run. An empty --schedule backs up only on request.",
		Flags: repositoryFlags("`FILE` with another password that opens it",
			&cli.BoolFlag{Name: "take-over", Usage: "write to an attached repository, and apply --keep to its backups"},
			&cli.BoolFlag{Name: "purge", Usage: "erase its deleted and expired backups now, and free their space"}),
		BashComplete: s.complete(repositories),
		Action: func(run *cli.Context) error {
			return shown(s, run.Bool("cluster"), detailsOf(nouns.Repositories), func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) (r api.Repository, err error) {
				request := api.UpdateRepository{TakeOver: run.Bool("take-over"), Purge: run.Bool("purge")}
				if request.RepositorySettings, err = repositorySettings(run, nil); err != nil {
					return r, err
				} else if request == (api.UpdateRepository{}) {
					return r, terminal.Usage("nothing to change; give --schedule, --keep, --credentials, --purge or --take-over")
				}
				if request.Proof, err = s.prove(run, request); err != nil {
					return r, err
				}
				r, err = s.ownerOfRepository(run, c).UpdateRepository(ctx, args[0], request)
				display.Warn(streams.Err, cron.Warnings("repository "+r.Name, r.ID, r.Schedule)...)
				return r, repositories.hint(ctx, c, args[0], err)
			})(run)
		},
	})
}

func (s *session) deleteRepository() *cli.Command {
	n := repositories
	return n.withNames(s, "delete", n.removeUsage, s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
		return each(ctx, c, n, args, nouns.Repositories.Get, func(c *client.Client, ctx context.Context, ref string) (r api.Repository, err error) {
			if r, err = c.Repository(ctx, ref); err == nil {
				err = c.DeleteRepository(ctx, r.ID)
			}
			return r, err
		}, func(deleted []api.Repository) error {
			for _, r := range deleted {
				fmt.Fprintf(streams.Err, "The backups of %s stay at %s. With its password, `ciao create repository` attaches it again.\n", r.Name, r.Address)
			}
			return nil
		})
	}))
}
