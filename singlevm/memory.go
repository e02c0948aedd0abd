package singlevm

import (
	"context"
	"os"

	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/install"
)

// inMemory reports whether the controller that started last has its store in memory.
func (s *Setup) inMemory() bool {
	return exists(config.Controller{Directory: s.layout.Controller()}.NodesFile())
}

// guardMemoryStore refuses a command that would restart a controller with user data in memory.
// makesFiles says that the command calls makeFiles before it starts the daemons.
func (s *Setup) guardMemoryStore(ctx context.Context, makesFiles bool) error {
	if !s.inMemory() {
		return nil
	}
	first := Node{s.layout, 1}
	guard := install.MemoryGuard{
		Member: first.member(), Controller: config.Controller{Directory: s.layout.Controller()}, Supervisor: s.supervisor,
		Program: s.layout.program("ciao"), Operator: s.layout.Client(OperatorName), Stop: s.layout.command("controller stop"),
		Recreated: []string{"image " + TinyImage, "image " + debianImage, "pool " + PoolName, "pool " + poolName6},
	}
	for _, name := range tenantNames {
		guard.Recreated = append(guard.Recreated, "tenant "+name)
	}
	builtIn, err := builtInWorkloads()
	if err != nil {
		return err
	}
	for _, w := range builtIn {
		guard.Recreated = append(guard.Recreated, "workload "+w.Name)
	}
	if wanted, err := os.Stat(s.program("ciao")); makesFiles && err == nil {
		guard.NewProgram = !isCopy(guard.Program, wanted)
	}
	if makesFiles && !s.keepFiles {
		if guard.NewClusterFile, err = s.clusterFileText(first); err != nil {
			return err
		}
	}
	return guard.Check(ctx)
}
