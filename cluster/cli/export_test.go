package cli

import (
	"context"

	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/daemon/hostcli"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// testHost keeps tests from using the local machine's cluster.
type testHost struct{ hostcli.Commands }

func (testHost) LocalOperator() (client.Config, bool) { return client.Config{}, false }

// TestHost is the host of [Run].
type TestHost = testHost

// Run is Main for tests.
func Run(ctx context.Context, version string, args []string, streams terminal.Streams) int {
	return Main(ctx, version, testHost{}, args, streams)
}
