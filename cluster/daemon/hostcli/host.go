//go:build linux && !clientonly

package hostcli

// This file has what portable commands need from a machine of the cluster. host_other.go replaces
// it where only the client is built.

import (
	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/daemon"
	"github.com/ciaocloud/ciao/cluster/install"
)

// LocalOperator returns the connection settings of root on the cluster's first machine.
func LocalOperator() (client.Config, bool) { return install.Machine{}.Operator() }

// RevokeLocally adds certificates to the revocation list, and returns the list's path.
func RevokeLocally(file string, certificates []string) (list string, err error) {
	cluster, err := loadCluster(file)
	if err != nil {
		return "", err
	}
	return cluster.PKI.Revoked, daemon.Revoke(cluster.PKI, certificates)
}

// OpenLocalStore gives access to the store and the CA that a cluster file names.
func OpenLocalStore(run *cli.Context, file string) (LocalStore, error) {
	cluster, err := loadCluster(file)
	if err != nil {
		return nil, err
	}
	cluster.LogLevel = "error" // warnings such as "slow disk" are meant for a daemon's log
	return daemon.Environment{Config: cluster, Log: run.App.ErrWriter}, nil
}
