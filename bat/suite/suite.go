// Package suite lists all acceptance tests.
package suite

import (
	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/bat/suite/access"
	"github.com/ciaocloud/ciao/bat/suite/api"
	"github.com/ciaocloud/ciao/bat/suite/data"
	"github.com/ciaocloud/ciao/bat/suite/image"
	"github.com/ciaocloud/ciao/bat/suite/ingress"
	"github.com/ciaocloud/ciao/bat/suite/instance"
	"github.com/ciaocloud/ciao/bat/suite/job"
	"github.com/ciaocloud/ciao/bat/suite/network"
	"github.com/ciaocloud/ciao/bat/suite/nodes"
	"github.com/ciaocloud/ciao/bat/suite/programs"
	"github.com/ciaocloud/ciao/bat/suite/quota"
	"github.com/ciaocloud/ciao/bat/suite/recovery"
	"github.com/ciaocloud/ciao/bat/suite/secret"
	"github.com/ciaocloud/ciao/bat/suite/securitygroups"
	"github.com/ciaocloud/ciao/bat/suite/service"
	"github.com/ciaocloud/ciao/bat/suite/smoke"
	"github.com/ciaocloud/ciao/bat/suite/tenant"
	"github.com/ciaocloud/ciao/bat/suite/volume"
	"github.com/ciaocloud/ciao/bat/suite/workload"
	"github.com/ciaocloud/ciao/cluster"
)

// All returns the suites in the order in which they run: smoke first, the disruptive ones last.
func All() []bat.Suite {
	return markQuick([]bat.Suite{
		smoke.Suite(), api.Suite(), tenant.Suite(), access.Suite(), workload.Suite(), instance.Suite(), instance.SuiteOf(cluster.KindProcess),
		instance.SuiteOf(cluster.KindVM), quota.Suite(), image.Suite(), volume.Suite(), data.Suite(), secret.Suite(),
		programs.Suite(), network.Suite(), network.Isolation(), securitygroups.Suite(), service.Suite(), ingress.Suite(), job.Suite(),
		data.Moves(), ceph(), recovery.Suite(), nodes.Suite(), nodes.Controllers(),
	})
}
