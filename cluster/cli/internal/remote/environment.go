package remote

import (
	"context"
	"os"
	"strings"
	"unicode/utf8"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/cli/host"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// Environment are --env and --env-file.
type Environment struct{ Variables, Files []string }

// Flags returns the two flags.
func (e *Environment) Flags() []cli.Flag {
	return []cli.Flag{
		terminal.Repeated(&cli.StringFlag{Name: "env", Usage: "set the variable `NAME[=VALUE]`; may be repeated"}, &e.Variables),
		terminal.Repeated(&cli.StringFlag{Name: "env-file", TakesFile: true, Usage: "read NAME=VALUE lines from `FILE`; may be repeated"}, &e.Files),
	}
}

// Read returns the variables. Later ones override earlier ones, and --env overrides all files. A
// name without a value takes it from the caller's environment.
func (e *Environment) Read(ctx context.Context) (map[string]string, error) {
	all := map[string]string{}
	for n, name := range e.Files {
		if name == "" {
			return nil, terminal.Usage("--env-file is empty; name a file, or omit it")
		}
		variables, err := terminal.Interruptible(ctx, func() ([]config.Variable, error) { return config.LoadEnvFile(name) })
		if err != nil {
			return nil, cluster.Wrap(host.WithoutFileName(err), "env file %d", n+1)
		}
		for _, v := range variables {
			all[v.Name] = v.Value
		}
	}
	for _, variable := range e.Variables {
		name, value, set := strings.Cut(variable, "=")
		if !set {
			value, set = os.LookupEnv(name)
		}
		switch {
		case !cluster.ValidVariableName(name):
			return nil, terminal.Usage("--env: %.64q is not a variable name; write NAME=VALUE, with letters, digits and underscores in NAME", name)
		case !set:
			return nil, terminal.Usage("--env: %s is not set in your environment; export it, or write %[1]s=VALUE", name)
		case !utf8.ValidString(value):
			return nil, terminal.Usage("--env: the value of %s is not UTF-8 text; pass binary data in files or as a secret", name)
		}
		all[name] = value
	}
	if len(all) > cluster.MaxVariables {
		return nil, terminal.Usage("--env and --env-file set %d variables; at most %d are allowed", len(all), cluster.MaxVariables)
	}
	return all, nil
}
