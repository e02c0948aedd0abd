package recoverytest

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing/synctest"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/internal/require"
)

var (
	quotedCommand = regexp.MustCompile("`ciao ([^`]+)`")
	// notRunnable matches the commands that only read, and those that the user has to complete.
	notRunnable = regexp.MustCompile(`^(list|show|explain|logs|status|compose (logs|ps|ls))\b|[A-Z]{4}|--from( --part)?$|^cp$|^move( --\w+)?$`)
)

// follow runs the first command that the last "refusal" or the "status" recommends, or the "reason"
// for which the database waits.
func (w *world) follow(ctx context.Context, source string) error {
	line, text := "", fmt.Sprint(w.refusal)
	if source == "reason" {
		text = ""
		if i, _ := state.Instances.Find(w.Latest(), w.tenant, database); i.State == cluster.Scheduled {
			text = i.Reason
		}
	}
	if source == "status" {
		status, err := w.user.Status(ctx, 100)
		require.NoError(w.t, err)
		for _, entry := range status.Items {
			if next := strings.TrimPrefix(entry.Next.Command, "ciao "); !notRunnable.MatchString(next) {
				line = cmp.Or(line, next)
			}
		}
	} else if found := quotedCommand.FindStringSubmatch(text); found != nil {
		line = found[1]
	}
	if line == "" || notRunnable.MatchString(line) || !w.calm {
		return errNoTarget
	}
	synctest.Wait()
	o := w.oracle
	o.note("    ciao %s", line)
	atStake := maps.Clone(o.expected)
	maps.DeleteFunc(atStake, func(_ string, line int) bool { return !o.awaitsRestore(line) })
	err := w.run(line)
	checks := w.outcome
	w.outcome = []func() error{func() error {
		for _, check := range checks {
			err = cmp.Or(err, check())
		}
		if err != nil {
			o.fail(soundAdvice, "`ciao %s` has failed: %v", line, err)
		}
		for name, data := range atStake {
			if !slices.Contains(slices.Collect(maps.Values(o.expected)), data) {
				o.fail(soundAdvice, "`ciao %s` has given up the data of %s, which has a backup", line, name)
			}
		}
		return err
	}}
	return err
}

// statusMentions fails unless an entry of the tenant's status has a text.
func (w *world) statusMentions(ctx context.Context, text string) error {
	status, err := w.user.Status(ctx, 100)
	if err == nil && !strings.Contains(fmt.Sprint(status.Items), text) {
		err = fmt.Errorf("the status does not mention %q: %v", text, status.Items)
	}
	return err
}
