//go:build linux && !clientonly

package cli

// This file has what portable commands need from a machine of the cluster. host_other.go replaces
// it where only the client is built.

import (
	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/daemon"
	"github.com/ciaocloud/ciao/cluster/install"
)

// localOperator returns the connection settings of root on the cluster's first machine.
func localOperator() (client.Config, bool) { return install.Machine{}.Operator() }

// revokeLocally adds certificates to the revocation list, and returns the list's path.
func revokeLocally(file string, certificates []string) (list string, err error) {
	cluster, err := loadCluster(file)
	if err != nil {
		return "", err
	}
	return cluster.PKI.Revoked, daemon.Revoke(cluster.PKI, certificates)
}

// openLocalStore gives access to the store and the CA that a cluster file names.
func openLocalStore(run *cli.Context, file string) (localStore, error) {
	cluster, err := loadCluster(file)
	if err != nil {
		return nil, err
	}
	cluster.LogLevel = "error" // warnings such as "slow disk" are meant for a daemon's log
	return daemon.Environment{Config: cluster, Log: run.App.ErrWriter}, nil
}
