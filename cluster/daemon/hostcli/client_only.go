//go:build !linux || clientonly

package hostcli

import "github.com/ciaocloud/ciao/cluster/cli/host"

// Commands are stubs where only the client is built.
type Commands = host.ClientOnly
