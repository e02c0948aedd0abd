//go:build !linux || clientonly

package hostcli

import "github.com/ciaocloud/ciao/cluster/cli/host"

// Commands is a stub for client-only builds.
type Commands struct{ host.ClientOnly }
