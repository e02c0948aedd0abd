//go:build linux && !clientonly

// Package hostcli implements the commands of ciao that work on the local machine: init, join,
// leave, edge, simulate, ssntp and the daemons.
package hostcli

import (
	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/cli/host"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/daemon"
	"github.com/ciaocloud/ciao/cluster/install"
)

// Commands implements [host.Commands].
type Commands struct{ host.Process }

// LocalOperator returns the connection settings of root on the cluster's first machine.
func (Commands) LocalOperator() (client.Config, bool) { return install.Machine{}.Operator() }

// RevokeLocally adds certificates to the revocation list, and returns the list's path.
func (Commands) RevokeLocally(file string, certificates []string) (list string, err error) {
	cluster, err := loadCluster(file)
	if err != nil {
		return "", err
	}
	return cluster.PKI.Revoked, daemon.Revoke(cluster.PKI, certificates)
}

// OpenLocalStore gives access to the store and the CA that a cluster file names.
func (Commands) OpenLocalStore(run *cli.Context, file string) (host.LocalStore, error) {
	cluster, err := loadCluster(file)
	if err != nil {
		return nil, err
	}
	cluster.LogLevel = "error" // warnings such as "slow disk" are meant for a daemon's log
	return daemon.Environment{Config: cluster, Log: run.App.ErrWriter}, nil
}
