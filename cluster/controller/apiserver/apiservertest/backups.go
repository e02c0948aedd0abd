package apiservertest

import (
	"context"

	"github.com/ciaocloud/ciao/cluster/controller/data/backup/backuptest"
	"github.com/ciaocloud/ciao/cluster/internal/filecopy"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/data/worker"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// backupWorker is a node's worker whose repositories are in memory.
type backupWorker struct {
	*worker.Worker
	storage *backuptest.Storage
	empty   filecopy.Directory // the files of every backup
}

func (backupWorker) CanBackUp() bool { return true }

func (w backupWorker) Run(ctx context.Context, host driver.Host, request task.Request, report task.Report) (task.Result, error) {
	if request.Files != nil && request.Files.Repository != nil {
		return worker.ReadFiles(ctx, *request.Files, func(string) filecopy.Volume { return w.empty })
	}
	if request.Backup == nil && request.Maintain == nil {
		return w.Worker.Run(ctx, host, request, report)
	}
	return w.storage.Run(ctx, "", request, report)
}
