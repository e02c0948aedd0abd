package supervisor

import (
	"context"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/internal/wait"
)

// trimEvery is for file systems that cannot turn on discard while they are mounted, such as XFS.
const trimEvery = time.Hour

// trim is the service that keeps deleted data out of the disk file. A throw-away VM's disk is about
// to be deleted, and its QEMU may not punch holes (ADR 138).
func (s *supervisor) trim(ctx context.Context, g *guestos.Guest) error {
	if s.record.Throwaway.Owned() {
		return nil
	}
	for {
		limited, cancel := context.WithTimeout(ctx, trimEvery)
		_, err := guestos.AsRoot(limited, g, "trim.sh", nil)
		cancel()
		if err != nil && ctx.Err() == nil {
			s.log.Info("cannot trim the guest's file system", "err", err)
		}
		if err != nil || wait.Sleep(ctx, trimEvery) != nil {
			return nil
		}
	}
}
