package suite

import (
	"slices"

	"github.com/ciaocloud/ciao/bat"
)

// quick lists the tests of `bat --quick`: the cheapest of each suite that still start instances or
// move data. Together they take about ten minutes in two emulated VMs.
var quick = map[string][]string{
	"smoke":           {"Workloads", "Nodes", "Machine", "TwoTenants"},
	"api":             {"Description", "Problems", "NoCertificate", "WrongAuthority", "DaemonCertificate"},
	"tenant":          {"Life", "Closed", "Operators"},
	"access":          {"Viewer", "APIKey"},
	"workload":        {"Node", "Explain", "TooMuchMemory"},
	"instance":        {"StopStart", "LogsAndExec"},
	"process":         {"ExitCode"},
	"vm":              {"StopStart", "Events"},
	"quota":           {"Refusal"},
	"image":           {"Life"},
	"volume":          {"Data"},
	"data":            {"SnapshotContainer", "BackupProcess"},
	"secret":          {"Delivery"},
	"programs":        {"RedisContainer"},
	"network":         {"Neighbours", "Names", "ExternalIP"},
	"isolation":       {"Addresses", "Broadcast", "Underlay"},
	"security-groups": {"Container", "Edit"},
	"service":         {"Balancing"},
	"ingress":         {"Process"},
	"job":             {"Runs"},
	"move":            {"Process"},
	"ceph":            {"Shared"},
	"recovery":        {"Scheduler"},
	"nodes":           {"Refusals"},
	"controllers":     {"OneLeads"},
}

func markQuick(suites []bat.Suite) []bat.Suite {
	for _, suite := range suites {
		for i := range suite.Tests {
			suite.Tests[i].Quick = slices.Contains(quick[suite.Name], suite.Tests[i].Name)
		}
	}
	return suites
}
