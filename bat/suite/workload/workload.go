// Package workload tests workloads, placement and limits.
package workload

import "github.com/ciaocloud/ciao/bat"

// Suite lists the tests.
func Suite() bat.Suite {
	return bat.Suite{Name: "workload", Summary: "workloads, placement and limits", Tests: []bat.Test{
		{
			Name:        "Private",
			Summary:     "A tenant creates, lists, shows and deletes its own workload.",
			Description: "Creates one from a YAML file with the CLI, reads it by name and id, looks for it as another tenant, and deletes it.",
			Expected:    "Every field is read back. The other tenant does not find it. It is gone after deletion.",
			Run:         private,
		},
		{
			Name:        "Public",
			Summary:     "Every tenant can use a public workload.",
			Description: "Creates a public workload from a YAML file, starts an instance of it as a tenant, and deletes both.",
			Expected:    "The tenant can use it but not delete it. The operator can delete it.",
			Disruptive:  "creates a public workload",
			Run:         public,
		},
		{
			Name:        "InUse",
			Summary:     "A workload in use cannot be deleted.",
			Description: "Tries to delete a workload that has an instance, then deletes the instance and the workload.",
			Expected:    "The first attempt is a conflict. The second succeeds.",
			Run:         inUse,
		},
		{
			Name:        "BadFiles",
			Summary:     "An invalid workload file is refused with the position of the error.",
			Description: "Creates workloads from a missing file, and from files with an unknown key, a wrong type, an invalid value, no image or an unknown kind.",
			Expected:    "Exit code 2 (3 for a missing file) and one message with line and column. Nothing is created.",
			Run:         badFiles,
		},
		{
			Name:        "MissingImage",
			Summary:     "An instance whose image is missing does not start, and says why.",
			Description: "Creates instances of a nonexistent image, with pull: never and with pull: missing.",
			Expected:    "Each fails or waits for the registry, with a reason that names the image. Both can be deleted.",
			Run:         missingImage,
		},
		{
			Name:        "Command",
			Summary:     "A container gets its workload's command and environment.",
			Description: "Runs a container that checks its arguments, variables, hostname and network interfaces.",
			Expected:    "All match the workload, and the hostname is the instance's name.",
			Run:         command,
		},
		{
			Name:        "Health",
			Summary:     "An instance is ready while it passes its health check.",
			Description: "Starts web servers with a TCP, an HTTP and a command check, and then breaks each.",
			Expected:    "All become ready, and then unready with a reason.",
			Run:         health,
		},
		{
			Name:        "Configuration",
			Summary:     "A container gets its env files, --env and files.",
			Description: "Creates a workload that names an env file and a source file, and an instance of it with --env-file and --env.",
			Expected:    "Later sources of variables override earlier ones, nothing is interpolated, and the file has its bytes and mode.",
			Run:         configuration,
		},
		{
			Name:        "Node",
			Summary:     "A workload can require a node by id, hostname or label.",
			Description: "Starts instances that require an existing node.",
			Expected:    "They run on that node, and each has an explanation of its placement.",
			Run:         wantedNode,
		},
		{
			Name:        "NoSuchNode",
			Summary:     "An instance that requires an unknown node fails, and says why.",
			Description: "Creates instances that require an unknown node id and an unknown hostname.",
			Expected:    "Both fail, and the reason says why the nodes were rejected.",
			Run:         noSuchNode,
		},
		{
			Name:        "Explain",
			Summary:     "ciao explain says where an instance would go, and why it is there.",
			Description: "Explains a workload that requires a node and one that requires an unknown host, then an instance of the first.",
			Expected:    "The first fits on its node, and the second names the failed requirement. The instance's explanation has node, policy and shares.",
			Run:         explain,
		},
		{
			Name:        "TooMuchMemory",
			Summary:     "An instance that fits no node fails, and says why.",
			Description: "Creates an instance that requires more memory than any node has.",
			Expected:    "It fails with a reason that mentions memory.",
			Run:         tooMuchMemory,
		},
		{
			Name:        "Limits",
			Summary:     "A workload's memory and process limits are enforced.",
			Description: "Runs containers limited to 24 MiB and to 20 processes, which use less and then more than that.",
			Expected:    "Using less works, and using more fails.",
			Run:         limits,
		},
		{
			Name:        "Privileged",
			Summary:     "Privileged containers need the tenant's permission.",
			Description: "Starts a privileged workload without the permission, with it, and after it is withdrawn.",
			Expected:    "It is accepted only with the permission. If the node's engine cannot run it, the engine's error is the reason.",
			Run:         privileged,
		},
		grantedDevice,
		grantedDirectory,
	}}
}
