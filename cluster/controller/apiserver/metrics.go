package apiserver

import (
	"cmp"
	"net/http"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/internal/metrics"
)

// metrics serves what the controller counted, in the format of Prometheus.
func (s *Server) metrics() http.Handler {
	return metrics.Handler(s.reportCounters, s.reportStore, s.reportControllers, s.reportStatus, s.reportCensus, s.reportServices, s.reportBackups, s.reportMoves, s.reportHostCertificates)
}

// reportCounters reports what the controller itself did.
func (s *Server) reportCounters(r metrics.Report) {
	now := s.config.Controller.Counters()
	r.Gauge("ciao_controller_leading", "1 if this controller leads.")(number(now.Leading))
	r.Gauge("ciao_controller_waiting_instances", "Instances that are not settled.")(float64(now.Waiting))
	r.Counter("ciao_controller_send_errors_total", "Frames that could not be queued.")(float64(now.SendErrors))
	r.Counter("ciao_controller_commits_total", "Transactions of the reconciler.")(float64(now.Commits))
	r.Counter("ciao_controller_commit_seconds_total", "Time spent in the reconciler's transactions.")(now.CommitBusy)
	r.Counter("ciao_controller_retries_total", "Commands sent again.")(float64(now.Retries))
	r.Counter("ciao_controller_orphans_total", "Instances that nodes had and should not have.")(float64(now.Orphans))
	r.Counter("ciao_controller_stray_volumes_total", "Unknown volumes found on nodes.")(float64(now.StrayVolumes))
	for what, counts := range map[string]map[string]uint64{"received": now.Frames, "sent": now.Sent} {
		report := r.Counter("ciao_controller_frames_"+what+"_total", "SSNTP frames "+what+", by operand.", "operand")
		for operand, n := range counts {
			report(float64(n), operand)
		}
	}
}

// reportStore reports how full the store is.
func (s *Server) reportStore(r metrics.Report) {
	var used, quota int64
	if s.config.StoreSize != nil {
		used, quota = s.config.StoreSize()
	}
	r.Gauge("ciao_controller_store_bytes", "Bytes in use in the embedded store, history included.")(float64(used))
	r.Gauge("ciao_controller_store_quota_bytes", "Quota of the embedded store; 0 with an external etcd.")(float64(quota))
}

// reportNodes reports how each node is and what it has.
func (s *Server) reportNodes(r metrics.Report, nodes []cluster.Node) {
	state := r.Gauge("ciao_controller_node_state", "1 for the state that a node is in.", "node", "hostname", "state")
	impaired := r.Gauge("ciao_controller_node_impaired", "1 if a part of the node does not work.", "node", "hostname")
	capacity := resources(r, "capacity", "Physical resources of a node.")
	limit := resources(r, "limit", "Allocatable resources of a node.")
	promised := resources(r, "promised", "Resources of a node that are allocated to instances.")
	used := resources(r, "used", "Resources in use on a node, by all processes; for vcpus, the load average.")
	data := r.Gauge("ciao_controller_node_data_bytes", "Measured disk space of a node's volumes, and of its instances outside them.", "node", "hostname", "of")
	for _, n := range nodes {
		state(1, n.ID, n.Hostname, string(n.State))
		impaired(number(n.Impaired), n.ID, n.Hostname)
		capacity(n, n.Capacity)
		limit(n, n.Limit)
		promised(n, n.Allocated)
		sample, found := s.config.Controller.NodeStatistics(n.ID)
		for of, uses := range map[string]map[string]cluster.DataUse{"volumes": sample.Space.Volumes, "instances": sample.Space.Instances} {
			var sum int64
			for id, use := range uses {
				if !s.inCeph(id) {
					sum += use.UsedMiB
				}
			}
			if sum > 0 && n.State != cluster.NodeMissing {
				data(float64(sum<<20), n.ID, n.Hostname, of)
			}
		}
		if found && n.State != cluster.NodeMissing && sample.Load >= 0 && sample.Memory.AvailableMiB >= 0 && sample.Disk.AvailableMiB >= 0 {
			used(n, cluster.Resources{
				CPU:       cluster.CPU(sample.Load * float64(cluster.VCPU)),
				MemoryMiB: sample.Memory.TotalMiB - sample.Memory.AvailableMiB, DiskMiB: sample.Disk.TotalMiB - sample.Disk.AvailableMiB,
			})
		}
	}
}

// reportCensus reports what there is in the cluster, and what of that does not work.
func (s *Server) reportCensus(r metrics.Report) {
	now := s.config.Controller.Census()
	s.reportNodes(r, now.Nodes)
	instances := r.Gauge("ciao_controller_instances", "Instances, by kind and state.", "kind", "state")
	for group, n := range now.Instances {
		instances(float64(n), string(group.Kind), string(group.State))
	}
	r.Gauge("ciao_controller_impaired_instances", "Active instances that are impaired.")(float64(now.ImpairedInstances))
	r.Gauge("ciao_controller_unready_instances", "Active instances that do not pass their health checks.")(float64(now.UnreadyInstances))
	r.Gauge("ciao_controller_failed_external_ips", "External IPs that do not reach their instances.")(float64(now.FailedExternalIPs))
	r.Gauge("ciao_controller_stand_ins", "CNCIs that stand in for those of dead nodes.")(float64(now.StandIns))
	r.Gauge("ciao_controller_subnets_without_gateway", "Subnets whose CNCI is on a dead node, and for which no stand-in serves.")(float64(now.Outages))
	r.Gauge("ciao_controller_failed_volumes", "Volumes that could not be created.")(float64(now.FailedVolumes))
	jobs := r.Gauge("ciao_controller_jobs", "Jobs, by the state of their last run.", "state")
	for state, n := range now.Jobs {
		jobs(float64(n), cmp.Or(string(state), api.JobIdle))
	}
	r.Gauge("ciao_controller_failed_runs", "Kept runs of jobs that have failed within the last hour.")(float64(now.FailedRuns))
}

// resources begins a metric with the resources of nodes.
func resources(r metrics.Report, name, help string) func(cluster.Node, cluster.Resources) {
	report := r.Gauge("ciao_controller_node_"+name, help, "node", "hostname", "resource")
	return func(n cluster.Node, amounts cluster.Resources) {
		report(float64(amounts.CPU)/float64(cluster.VCPU), n.ID, n.Hostname, "vcpus")
		report(float64(amounts.MemoryMiB<<20), n.ID, n.Hostname, "memory_bytes")
		report(float64(amounts.DiskMiB<<20), n.ID, n.Hostname, "disk_bytes")
	}
}

func number(holds bool) float64 {
	if holds {
		return 1
	}
	return 0
}
