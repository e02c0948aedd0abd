package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// showSurvival prints what the death of a node would cost, below the details of items.
func (n *noun) showSurvival(ctx context.Context, s *session, c *client.Client, out io.Writer, items []any) error {
	if n.survival == nil || s.output.Template != "" || s.output.Format != "table" {
		return nil
	}
	var text strings.Builder
	for _, item := range items {
		all, err := c.ForTenant(n.Tenant(item)).Survival(ctx, n.survival(item))
		if err != nil && !errors.Is(err, cluster.ErrNotFound) { // it may have been deleted since
			return err
		}
		program := s.commandLine()
		if s.config.Admin && c.ActsFor() == "" { // other tenants may use the same names
			program += " --tenant " + n.Tenant(item)
		}
		for _, one := range all {
			fmt.Fprintf(&text, "\nIf the node of %s dies:\n  %s\n", one.Name, strings.ReplaceAll(one.Summary, ". ", ".\n  "))
			for _, remedy := range one.Remedies {
				fmt.Fprintf(&text, "  - %s.\n", remedy.Advice)
				if remedy.Command != "" {
					fmt.Fprintf(&text, "    %s%s\n", program, strings.TrimPrefix(remedy.Command, "ciao"))
				}
			}
		}
	}
	_, err := io.WriteString(out, terminal.Escape(text.String()))
	return err
}
