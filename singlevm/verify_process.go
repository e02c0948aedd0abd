package singlevm

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/install"
)

// processWorkload is the workload of processes that comes with the program.
const processWorkload = "process"

// processIsEqual proves that blue's process is in the network of blue's containers, and in no
// other.
func (p *proof) processIsEqual(ctx context.Context) error {
	made, err := started(ctx, p.blue, api.CreateInstances{Workload: processWorkload, Count: 1, Name: proofName + "-process"})
	if err != nil {
		return err
	}
	p.process = made[0]
	return p.inParallel(ctx,
		func(ctx context.Context) error {
			return p.probe.judge(ctx, p.blues[0], works("ping -c 1 -W 5 %s", p.process.Addresses[0]), works("ping -c 1 -W 5 %s", p.process.Name))
		},
		func(ctx context.Context) error {
			return p.judgeProcess(ctx, works("ping -c 1 -W 5 %s", p.blues[0].Addresses[0]), works("ping -c 1 -W 5 %s", p.blues[1].Name),
				fails("ping -c 1 -W 1 %s", p.only().Addresses[0]), fails("ping -c 1 -W 1 %s", hostAddress),
				works("test $(id -u) != 0"), fails("test -e %s", p.setup.layout.root))
		})
}

// judgeProcess runs checks in the process's namespaces.
func (p *proof) judgeProcess(ctx context.Context, checks ...probing) error {
	return judgeByCluster(ctx, p.blue, p.process, checks...)
}

// judgeByCluster runs checks in an instance of any kind, through `ciao exec`.
func judgeByCluster(ctx context.Context, as *client.Client, instance api.Instance, checks ...probing) error {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(install.TimeScale())*probeTimeout)
	defer cancel()
	var printed bytes.Buffer
	code, err := as.Exec(ctx, instance.ID, client.Execution{Command: []string{"sh", "-c", script(checks)}, Output: &printed, Errors: &printed})
	if err != nil || code != 0 {
		return fmt.Errorf("%w: the shell in %s ended with status %d (%w): %s", cluster.ErrUnavailable, instance.Name, code, err, strings.TrimSpace(printed.String()))
	}
	return verdict(instance.Name, checks, printed.String())
}
