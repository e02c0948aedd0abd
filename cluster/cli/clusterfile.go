package cli

import (
	"cmp"
	"os"

	"github.com/urfave/cli/v2"
)

// DefaultConfig is where daemons look for the cluster file.
const DefaultConfig = "/etc/ciao/cluster.yaml"

// EnvConfig names the cluster file, where it is not the default.
const EnvConfig = "CIAO_CONFIG"

func configFlag(file *string) cli.Flag {
	return &cli.StringFlag{Name: "config", Value: cmp.Or(os.Getenv(EnvConfig), DefaultConfig), Destination: file, Usage: "the cluster `FILE` (" + EnvConfig + ")"}
}
