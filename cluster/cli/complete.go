package cli

import (
	"context"
	"fmt"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/sorting"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// complete completes one name for each of the resources, in their order.
func (s *session) complete(each ...namer) cli.BashCompleteFunc {
	return func(run *cli.Context) {
		if given := run.NArg(); given < len(each) {
			s.offer(run, each[given], nil)
		}
	}
}

// completeAll completes any number of names, each once.
func (s *session) completeAll(n namer) cli.BashCompleteFunc {
	return func(run *cli.Context) { s.offer(run, n, run.Args().Slice()) }
}

// ofOperator completes a noun for a command that takes the operator's certificate.
type ofOperator struct{ *noun }

func (ofOperator) asOperator() bool { return true }

// offer prints the names that the cluster knows, but for those that were given. Without a cluster
// there are none, and no error disturbs the line.
func (s *session) offer(run *cli.Context, n namer, given []string) {
	ctx, cancel := context.WithTimeout(run.Context, lookupTimeout)
	defer cancel()
	c, err := s.client(n.asOperator())
	if err != nil {
		return
	}
	defer c.Close()
	list := n.names
	if identified, ok := n.(identifier); ok && s.offerIDs {
		list = identified.ids
	}
	names, err := list(ctx, c)
	if err != nil {
		return
	}
	sorting.Sort(names, nouns.ByName(func(name string) string { return name }))
	for _, name := range names {
		if !slices.Contains(given, name) {
			fmt.Fprintln(run.App.Writer, terminal.Printable(name))
		}
	}
}

// completeQuota completes a tenant, the name of a quota, and its value.
func (s *session) completeQuota(run *cli.Context) {
	switch run.NArg() {
	case 0:
		s.offer(run, tenants, nil)
	case 1:
		terminal.Words(quotaNames...)(run)
	case 2:
		terminal.Words("unlimited")(run)
	}
}

// values complete the values of flags, by their names. A flag that is named after a noun takes the
// names of that noun.
func (s *session) values() map[string]cli.BashCompleteFunc {
	values := map[string]cli.BashCompleteFunc{
		"context":    func(run *cli.Context) { terminal.Words(contextNames()...)(run) },
		"cpu-class":  terminal.Words("low", "high"),
		"state":      terminal.Words(storedStates()...),
		"for":        terminal.Words(goalNames()...),
		"format":     terminal.Words(imageFormats()...),
		"storage":    terminal.Words(string(cluster.StorageLocal), string(cluster.StorageCeph)),
		"visibility": terminal.Words(string(cluster.Private), string(cluster.Public), string(cluster.Internal)),
	}
	for _, n := range entries() {
		values[n.Singular()] = func(run *cli.Context) {
			if run.Command.Name == "move" {
				s.offer(run, ofOperator{n.noun}, nil)
			} else {
				s.offer(run, n, nil)
			}
		}
	}
	values["to"] = func(run *cli.Context) {
		if run.Command.Name == "move" {
			s.offer(run, nodes, nil)
		}
	}
	values["add-node"], values["remove-node"] = values["node"], values["node"]
	delete(values, "controller") // that flag takes an address
	return values
}
