package install

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/install/supervise"
)

// askLimit is how long a controller may take to list the contents of its store.
const askLimit = 30 * time.Second

// MemoryGuard keeps a command from restarting a controller whose store is in memory and has user
// data. Call Check before the command changes anything.
type MemoryGuard struct {
	Member     Member
	Controller config.Controller // only its directory is used
	Supervisor supervise.Supervisor
	Program    string        // the path of ciao that the daemons run
	Operator   client.Config // reaches the running controller
	Stop       string        // the command that stops the controller
	// Recreated lists what the command creates again, such as "tenant blue".
	Recreated []string

	NewProgram     bool   // the command would replace Program
	NewClusterFile string // the text that the command would write; empty if it writes none
}

// Check returns an error that lists what would be lost.
func (g MemoryGuard) Check(ctx context.Context) error {
	// The cluster file may have been edited since the controller started. This file has not.
	if !exists(g.Controller.NodesFile()) {
		return nil
	}
	cause := g.restartCause()
	if cause == "" {
		return nil
	}
	daemons, err := g.Supervisor.Status(ctx)
	if err != nil || !slices.ContainsFunc(daemons, func(d supervise.Status) bool { return d.Name == "controller" && d.Running }) {
		return err
	}
	items, err := g.userData(ctx)
	lost := cluster.WouldLose(items)
	if err != nil {
		lost = fmt.Errorf("%w: the controller cannot list what would be lost (%s)", cluster.ErrConflict, err.Error())
	}
	if lost == nil {
		return nil
	}
	return fmt.Errorf("%w; the store is in memory, and the controller would restart because %s; to discard the data, run `%s` and repeat this command", lost, cause, g.Stop)
}

// restartCause says why the controller would restart, or returns "".
func (g MemoryGuard) restartCause() string {
	if present, _ := os.ReadFile(g.Member.ClusterFile()); g.NewClusterFile != "" && g.NewClusterFile != string(present) {
		had := strings.Split(string(present), "\n")
		for line := range strings.SplitSeq(g.NewClusterFile, "\n") {
			if !slices.Contains(had, line) {
				return fmt.Sprintf("the cluster file would change to %q", strings.TrimSpace(line))
			}
		}
		return "the cluster file would change"
	}
	if g.NewProgram {
		return "the ciao binary is new"
	}
	daemons, err := g.Member.Daemons(g.Program)
	if err != nil || !slices.ContainsFunc(daemons, func(d supervise.Daemon) bool { return d.Name == "controller" && g.Supervisor.Keeps(d) }) {
		return "its binary or its files have changed since it started"
	}
	return ""
}

// userData lists the contents of the store, except what the command creates again.
func (g MemoryGuard) userData(ctx context.Context) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	operator, err := client.New(g.Operator)
	if err != nil {
		return nil, err
	}
	defer operator.Close()
	items, err := clusterData(ctx, operator, func(api.Instance) bool { return false })
	if err != nil {
		return nil, err
	}
	tenants, err := operator.Tenants(ctx)
	if err != nil {
		return nil, err
	}
	owners := map[string]string{}
	for _, t := range tenants {
		items, owners[t.ID] = append(items, "tenant "+t.Name), " of tenant "+t.Name
	}
	workloads, err := operator.Workloads(ctx)
	if err != nil {
		return nil, err
	}
	for _, w := range workloads {
		items = append(items, "workload "+w.Name+owners[w.Tenant])
	}
	users, err := operator.Users(ctx)
	if err != nil {
		return nil, err
	}
	for _, u := range users {
		items = append(items, "user "+u.Name)
	}
	pools, err := operator.Pools(ctx)
	for _, p := range pools {
		items = append(items, "pool "+p.Name)
	}
	return slices.DeleteFunc(items, func(item string) bool { return slices.Contains(g.Recreated, item) }), err
}

// guardMemoryStore checks that writing this cluster file and starting the daemons loses no data.
func (m Machine) guardMemoryStore(ctx context.Context, text string) error {
	settings, err := config.Parse(m.ClusterFile(), []byte(text))
	if err != nil {
		return err
	}
	if present, err := config.Load(m.ClusterFile()); err == nil {
		settings = present
	}
	supervision, err := m.supervision(settings.Name)
	if err != nil {
		return err
	}
	return MemoryGuard{
		Member: m.member(), Controller: settings.Controller, Supervisor: supervise.New(supervision), Program: supervision.Program,
		Operator: client.Config{Controller: apiAddress(settings), Certificate: m.AdminFile(), CA: settings.PKI.CAFile()},
		Stop:     "sudo ciao stop controller", NewClusterFile: text,
	}.Check(ctx)
}
