package cli

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// several are the instances that a verb is about.
type several struct {
	all   bool // --all
	alone bool // there is one
	// those in these states, or in any if there are none, are meant by --all
	among []ccloudvm.State
	// if set, what [command.confirm] asks when the instances are implied
	question string
}

func (s *several) flag() cli.Flag {
	return &cli.BoolFlag{Name: "all", Destination: &s.all, Usage: "all instances"}
}

// names returns those that the command line names, or means.
func (s *several) names(run *cli.Context, m *instance.Manager) (names []string, err error) {
	for _, name := range run.Args().Slice() {
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	switch {
	case s.all && len(names) > 0:
		return nil, terminal.Usage("give instance names or --all, not both")
	case s.all && s.among == nil:
		names, err = m.Layout.Names()
	case s.all:
		var list []ccloudvm.Instance
		list, err = m.List(run.Context)
		for _, i := range list {
			if slices.Contains(s.among, i.State) {
				names = append(names, i.Name)
			}
		}
	case len(names) == 0:
		names, err = implied(m)
	}
	s.alone = len(names) == 1
	return names, err
}

// onEach makes the action of a verb about any number of instances. It works on all of them at the
// same time, and a failure of one keeps no other from being done.
func (c *command) onEach(s *several, do func(run *cli.Context, m *instance.Manager, name string) error) cli.ActionFunc {
	return c.with(func(run *cli.Context, m *instance.Manager) error {
		names, err := s.names(run, m)
		if err == nil && s.question != "" && !s.all && !run.Args().Present() {
			err = c.confirm(run, m, s.question, names...)
		}
		if err != nil {
			return err
		}
		errs := make([]error, len(names))
		var group sync.WaitGroup
		for i, name := range names {
			group.Go(func() {
				if name, errs[i] = m.Resolve(name); errs[i] == nil {
					errs[i] = do(run, m, name)
				}
			})
		}
		group.Wait()
		return errors.Join(errs...)
	})
}

// watch shows the progress of work on an instance; where there are several, only that it is done.
func (c *command) watch(s *several, name string, work func(instance.Report) (ccloudvm.Instance, error)) error {
	if !s.alone {
		made, err := work(nil)
		if err == nil {
			c.say("%s: %s", name, made.State)
		}
		return err
	}
	show := newProgress(c.streams.Err, time.Now())
	_, err := work(show.event)
	show.close(err)
	return err
}

// say writes a line on standard error. Verbs that work on several instances call it from several
// goroutines.
func (c *command) say(format string, args ...any) {
	c.speaking.Lock()
	defer c.speaking.Unlock()
	fmt.Fprintln(c.streams.Err, pasteable(fmt.Sprintf(format, args...)))
}
