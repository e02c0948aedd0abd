//go:build linux && !clientonly

package hostcli

import (
	"fmt"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/cli/host"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/controller/data/backup"
	"github.com/ciaocloud/ciao/cluster/daemon"
	"github.com/ciaocloud/ciao/cluster/install"
	"github.com/ciaocloud/ciao/cluster/internal/repoaddress"
	"github.com/ciaocloud/ciao/internal/terminal"
)

const afterRestore = `Nothing starts until you have joined the other machines and run
  sudo ciao store settle
Repositories stay read-only, and make no backups, until you run
  sudo ciao update repository NAME --take-over
`

// restoreFlags are the flags of `ciao init --restore`.
type restoreFlags struct{ address, backup, password, credentials, ca string }

func (f *restoreFlags) flags() (flags []cli.Flag) {
	add := func(name string, into *string, usage string) {
		flags = append(flags, &cli.StringFlag{Name: name, Destination: into, TakesFile: name != "backup", Action: terminal.NotEmpty(name), Usage: usage})
	}
	add("restore", &f.address, "restore the whole cluster from the repository at `ADDRESS`")
	add("password-file", &f.password, "with --restore: `FILE` with the repository's password")
	add("credentials", &f.credentials, "with --restore: env `FILE` with the keys for S3")
	add("ca-file", &f.ca, "with --restore: `FILE` with the certificate of the S3 server's CA")
	add("backup", &f.backup, "with --restore: `ID` of an earlier backup than the latest")
	return flags
}

// archive returns the backup that the flags name; nil without --restore.
func (f *restoreFlags) archive(run *cli.Context) (install.Archive, error) {
	switch {
	case *f == restoreFlags{}:
		return nil, nil
	case f.address == "":
		return nil, terminal.Usage("--password-file, --credentials, --ca-file and --backup need --restore ADDRESS")
	case f.password == "":
		return nil, terminal.Usage("--restore needs --password-file FILE, with the password of the cluster's repository")
	case run.Bool("memory-store"):
		return nil, terminal.Usage("a store in memory cannot be restored; omit --memory-store")
	}
	where, err := repoaddress.Parse(f.address, true)
	if err != nil {
		return nil, err
	}
	settings, err := f.secrets()
	if err != nil {
		return nil, err
	}
	archive := &daemon.Archive{ID: f.backup, Log: run.App.ErrWriter}
	archive.Source.Address = where.String()
	archive.Source.Access, err = settings.Access(archive.Source.Access, where)
	told := time.Now()
	archive.Progress = func(done, _ int64) {
		if time.Since(told) >= 10*time.Second {
			told = time.Now()
			fmt.Fprintf(run.App.ErrWriter, "fetched %d MiB of the store and the images\n", done>>20)
		}
	}
	return archive, err
}

func (f *restoreFlags) secrets() (settings backup.Settings, err error) {
	password, err := config.LoadPassword(f.password)
	if settings.Password = &password; err != nil {
		return settings, cluster.Wrap(host.WithoutFileName(err), "--password-file")
	}
	if f.credentials != "" {
		keys, err := config.LoadS3Credentials(f.credentials)
		if settings.Credentials = new(backup.Credentials(keys)); err != nil {
			return settings, cluster.Wrap(host.WithoutFileName(err), "--credentials")
		}
	}
	if f.ca != "" {
		settings.CA = new("")
		*settings.CA, err = config.LoadText(f.ca)
	}
	return settings, cluster.Wrap(err, "--ca-file")
}
