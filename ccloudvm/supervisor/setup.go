package supervisor

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/wait"
)

// reports saves what the guest reports in every boot. Nobody else drains the channel.
func (s *supervisor) reports(ctx context.Context) {
	file, err := os.OpenFile(s.layout.File(s.record.Name, state.EventsFile), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		s.log.Error("cannot save the guest's reports", "err", err)
		return
	}
	defer file.Close()
	encoder := json.NewEncoder(file)
	for ctx.Err() == nil {
		err := guest.FollowProgress(ctx, filepath.Join(s.sockets, state.ProgressSocket), func(r guest.Report) {
			if err := encoder.Encode(r); err != nil {
				s.log.Error("cannot save a report of the guest", "err", err)
			}
			if r.Word == guest.Finished || r.Word == guest.Message && r.Text == state.PhaseMark+state.ProvisioningPhase {
				s.note(func(run *state.Run) { run.Accepted = r.At })
			}
		})
		if err != nil && ctx.Err() == nil {
			s.log.Info("cannot read the guest's progress channel", "err", err)
			wait.Sleep(ctx, time.Second)
		}
	}
}

// finalMessage is cloud-init's last line on the console in every boot.
var finalMessage = regexp.MustCompile(`(?i)cloud-init v\. \S+ finished at`)

// silence is how long after cloud-init's last line the guest's report may take to arrive, with
// hardware virtualisation.
const silence = 10 * time.Second

// console detects a first boot that cannot succeed.
func (s *supervisor) console(ctx context.Context) {
	path := s.layout.ConsoleLog(s.record.Name)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	broken := make(chan string, 2)
	var group sync.WaitGroup
	group.Go(func() {
		if err := guest.WatchConsole(ctx, path); err != nil {
			broken <- err.Error()
		}
	})
	group.Go(func() {
		if waitForLine(ctx, path, finalMessage) && wait.Sleep(ctx, s.notes().Stretch(silence)) == nil && s.notes().Accepted.IsZero() {
			broken <- "cloud-init ended without running the workload's commands: it did not accept the cloud-config"
		}
	})
	select {
	case text := <-broken:
		s.note(func(r *state.Run) { r.Broken = text })
	case <-ctx.Done():
	}
	cancel()
	group.Wait()
}

// waitForLine tells whether a line of the file matches before ctx ends.
func waitForLine(ctx context.Context, path string, pattern *regexp.Regexp) bool {
	t := state.Tail{Path: path}
	for {
		for _, line := range t.Lines() {
			if pattern.Match(line) {
				return true
			}
		}
		if wait.Sleep(ctx, 4*state.PollEvery) != nil {
			return false
		}
	}
}
