package drilltest

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster/api"
)

const (
	// recoveryLimit bounds each stage after a fault: the operation, its repetition, and the return
	// to a clean status.
	recoveryLimit = 90 * time.Second
	// calm is how long every address must have served before the site counts as healthy.
	calm = 3 * time.Second
	// advicePause is how long the owner waits before following advice, and before repeating that.
	advicePause = 10 * time.Second
)

var errTenantUnaware = errors.New("the tenant's status is clean")

// recover completes the operation after the fault, and reports whether the site becomes healthy.
func (r *round) recover(ctx context.Context) bool {
	completed := r.complete(ctx)
	err := r.awaitHealth(ctx)
	if err != nil {
		r.failf("recovery", "%s after the fault and the operation, %v", recoveryLimit, err)
	}
	if err := r.client.checkRows(ctx); err != nil {
		r.failf("rows", "%v", err)
	}
	return completed && err == nil
}

func (r *round) complete(ctx context.Context) bool {
	if err := within(ctx, recoveryLimit, r.operation.run); err != nil {
		r.failf("operation", "it cannot be repeated after the fault: %v", err)
		return false
	}
	if err := within(ctx, promise, r.operation.verify); err != nil {
		r.failf("operation", "it has reported success, but %v", err)
	}
	if r.operation.finish != nil {
		if err := within(ctx, promise, r.operation.finish); err != nil {
			r.failf("operation", "it cannot be finished: %v", err)
			return false
		}
	}
	return true
}

// awaitHealth waits until every address serves and the status is clean. Meanwhile it runs the
// commands that the status prints.
func (s *site) awaitHealth(ctx context.Context) error {
	advised := time.Now()
	window := advised.Add(-calm - requestTimeout)
	return within(ctx, recoveryLimit, func(ctx context.Context) error {
		status, err := s.status(ctx, s.members, true)
		if err != nil {
			return err
		}
		if len(status.Items) > 0 {
			if time.Since(advised) > advicePause {
				s.followAdvice(ctx, status)
				advised = time.Now()
			}
			return fmt.Errorf("status lists %s", headline(status))
		}
		for _, machine := range s.members {
			if e := s.client.experience(machine, window); e.served < calm {
				return fmt.Errorf("status is clean, but %s does not serve: %v", machine, e.err)
			}
		}
		if status, err = s.status(ctx, s.members, false); len(status.Items) > 0 {
			return fmt.Errorf("the tenant's status lists %s", headline(status))
		}
		return err
	})
}

var quotedCommand = regexp.MustCompile("`(ciao [^`]+)`")

// followAdvice runs each entry's command, and those in its advice. A command may fail: only the
// outcome counts.
func (s *site) followAdvice(ctx context.Context, status api.Status) {
	for _, entry := range status.Items {
		s.logf("following the advice for %s %s: %s: %s", entry.Kind, entry.Name, entry.Text(), entry.Next.Advice)
		commands := []string{entry.Next.Command}
		for _, match := range quotedCommand.FindAllStringSubmatch(entry.Next.Advice, -1) {
			commands = append(commands, match[1])
		}
		for _, command := range commands {
			words := strings.Fields(command)
			if len(words) < 2 || words[0] != "ciao" {
				continue
			}
			if words = words[1:]; entry.Tenant != "" {
				words = asTenant(words...)
			}
			limited, cancel := context.WithTimeout(ctx, promise)
			_, _ = s.ciao(limited, s.members[0], words...)
			cancel()
		}
	}
}
