package apiserver

import (
	"context"
	"math"
	"net/http"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/status/usagehistory"
)

// During is the part of an input that selects the period of a history.
type During struct {
	Period string `query:"period" enum:"hour,day" default:"hour"`
}

func (d During) period() usagehistory.Period {
	if d.Period == api.LastDay {
		return usagehistory.Day
	}
	return usagehistory.Hour
}

type totalHistory struct {
	ForTenant
	During
}

type namedHistory struct {
	ForTenant
	Named
	During
}

type nodeHistory struct {
	Named
	During
}

func (s *Server) registerHistory(to audiences) {
	const tag = "history"
	cases := s.config.Controller
	handle(s, to.tenants, operation("get-history", http.MethodGet, "/history", "Show the total usage of instances over time", tag),
		func(ctx context.Context, in *totalHistory) (api.History, error) {
			return historyOf(in.period(), cases.History(scopeOf(ctx), in.period())), nil
		})
	handle(s, to.tenants, operation("get-instance-history", http.MethodGet, "/instances/{ref}/history", "Show the usage of an instance over time", tag),
		func(ctx context.Context, in *namedHistory) (api.History, error) {
			samples, err := cases.InstanceHistory(ctx, scopeOf(ctx), in.Ref, in.period())
			return historyOf(in.period(), samples), err
		})
	handle(s, to.tenants, operation("get-service-history", http.MethodGet, "/services/{ref}/history", "Show the usage of a service's instances over time", tag),
		func(ctx context.Context, in *namedHistory) (api.History, error) {
			samples, err := cases.ServiceHistory(ctx, scopeOf(ctx), in.Ref, in.period())
			return historyOf(in.period(), samples), err
		})
	handle(s, to.operators, operation("get-node-history", http.MethodGet, "/nodes/{ref}/history", "Show the usage of a node's instances over time (operator)", tag),
		func(ctx context.Context, in *nodeHistory) (api.History, error) {
			samples, err := cases.NodeHistory(ctx, in.Ref, in.period())
			return historyOf(in.period(), samples), err
		})
}

func historyOf(p usagehistory.Period, samples []usagehistory.Sample) api.History {
	return api.History{
		Step: cluster.Duration(p.Step()),
		End:  time.Now().UTC().Truncate(time.Second),
		Samples: each(samples, func(s usagehistory.Sample) api.Sample {
			return api.Sample{Time: s.Time, VCPUs: math.Round(s.VCPUs*1e4) / 1e4, MemoryMiB: math.Round(s.MemoryMiB*10) / 10}
		}),
	}
}
