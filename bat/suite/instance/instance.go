// Package instance tests the lifecycle of instances.
package instance

import (
	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
)

// SuiteOf lists the tests that are the same for every kind of instances, for a kind other than
// containers.
func SuiteOf(kind cluster.Kind) bat.Suite {
	suite := bat.Suite{Name: string(kind), Summary: "the lifecycle of instances of kind " + string(kind)}
	for _, test := range Suite().Tests {
		if test.Name == "AllWorkloads" || test.Name == "BadInput" {
			continue // they are about all kinds, and about none
		}
		test.Kind = kind
		suite.Tests = append(suite.Tests, test)
	}
	return suite
}

// Suite lists the tests.
func Suite() bat.Suite {
	return bat.Suite{Name: "instance", Summary: "the lifecycle of containers", Tests: []bat.Test{
		{
			Name:        "AllWorkloads",
			Summary:     "Every public workload can be started.",
			Description: "Creates one instance of each public workload, and deletes them.",
			Expected:    "Each becomes active.",
			Disruptive:  "starts the cluster's public workloads",
			Run:         allWorkloads,
		},
		{
			Name:        "Fields",
			Summary:     "Instances are listed and shown with all their fields.",
			Description: "Creates three labelled instances with the CLI. Lists them with filters, shows one by name and id as a table, JSON, YAML and a template, and traces its start.",
			Expected:    "All fields are set and agree in every format. MACs and addresses are unique. The trace goes from the controller through the scheduler to the node, and other tenants cannot read it.",
			Run:         fields,
		},
		{
			Name:        "Twenty",
			Summary:     "One request creates many instances.",
			Description: "Creates twenty instances (four if they are VMs) with one request, and deletes them with another.",
			Expected:    "They are named STEM-1 to STEM-20, have unique addresses and MACs, and each starts once. None is left.",
			Run:         twenty,
		},
		{
			Name:        "StopStart",
			Summary:     "An instance keeps its identity across stop and start.",
			Description: "Stops, starts and restarts an instance, and reads it after each step.",
			Expected:    "Id, name, MAC, address and subnet stay the same. The generation counts the starts.",
			Run:         stopStart,
		},
		{
			Name:        "DeleteStopped",
			Summary:     "A stopped instance can be deleted.",
			Description: "Stops and deletes an instance, then looks it up.",
			Expected:    "It is not found, and its name can be reused.",
			Run:         deleteStopped,
		},
		{
			Name:        "DeleteAll",
			Summary:     "One command deletes all instances of a tenant, and no others.",
			Description: "Creates three active instances and a stopped one, and one in another tenant. Runs `ciao delete instance --all` for the first tenant.",
			Expected:    "The first tenant has none left, and the other's instance keeps running.",
			Run:         deleteAll,
		},
		{
			Name:        "NameTaken",
			Summary:     "Instance names are unique within a tenant.",
			Description: "Reuses a name for a single instance, within a batch, and in another tenant.",
			Expected:    "Exit code 4 and nothing is created, except in the other tenant.",
			Run:         nameTaken,
		},
		{
			Name:        "ExitCode",
			Summary:     "An instance that exits reports its exit code.",
			Description: "Runs instances that exit with 0 and 7 (VMs shut down or panic), and one that cannot start. Starts an exited one again.",
			Expected:    "The exit codes are reported (1 after a panic), and the failure has its cause. The second start is a new generation.",
			Run:         exitCode,
		},
		{
			Name:        "Wait",
			Summary:     "--wait waits for the requested state, and reports failures and timeouts.",
			Description: "Creates, stops, starts and deletes with --wait. Waits for an instance that fails, and with too short a timeout.",
			Expected:    "Exit code 0 on success, 4 on failure and 9 on a timeout.",
			Run:         wait,
		},
		{
			Name:        "Events",
			Summary:     "An instance's history is in the event log.",
			Description: "Creates a good instance and a failing one, and reads the events as their tenant and as another.",
			Expected:    "Both have events with a severity, a time and a message. The other tenant sees none of them.",
			Run:         events,
		},
		{
			Name:        "Counts",
			Summary:     "A node's counts follow its instances.",
			Description: "Reads a node's counts, starts three instances there, stops one, and deletes all.",
			Expected:    "Both counts rise by three, the running count falls by one, and then both return to their first values.",
			Alone:       true,
			Run:         counts,
		},
		{
			Name:        "LogsAndExec",
			Summary:     "An instance's output can be read, and commands can run in it.",
			Description: "Reads, tails and follows a log. Runs commands with input and on a terminal that is resized, and interrupts one with Ctrl-C. Tries both on a stopped instance and as another tenant. A VM's log is its console, and it refuses commands.",
			Expected:    "Output and exit codes are passed on. Ctrl-C ends the command. A stopped instance has a log but runs no commands. Another tenant gets not found.",
			Run:         logsAndExec,
		},
		{
			Name:        "CopyAndForward",
			Summary:     "Files can be copied to and from an instance, and its ports can be forwarded.",
			Description: "Copies a directory into a web server and a file back, and fetches that file through a forwarded port. Tries all three as another tenant. A VM refuses copies.",
			Expected:    "The file arrives unchanged each time. Another tenant gets not found.",
			Run:         copyAndForward,
		},
		{
			Name:        "BadInput",
			Summary:     "Invalid CLI usage gets a one-line error and the right exit code.",
			Description: "Passes unknown workloads, instances, tenants and commands, invalid counts, labels, names, templates and states, and an unreachable controller.",
			Expected:    "Exit code 2 for usage errors, 3 for not found and 8 for an unreachable controller. Standard output stays empty.",
			Run:         badInput,
		},
	}}
}
