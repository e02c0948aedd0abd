package tree_test

import "testing"

func TestClusterFileReference(t *testing.T) {
	checkReference(t, "cluster-file.md", `# Cluster file reference

This page lists the keys of `+"`/etc/ciao/cluster.yaml`"+`, which configures the daemons of a machine.
[The cluster file](../operate/cluster-file.md) explains how to change them. A key with dots is
nested, and a duration is written like 30s or 5m.
`+keySections(t,
		part{"Keys of the cluster file", "cluster/config.Cluster", `See also [firewalls](../operate/firewalls.md), [the store](../operate/store.md),
[monitoring](../operate/monitor.md), [Ceph](../operate/ceph.md), [the web UI](../operate/web.md),
[certificates](../operate/certificates.md), [placement](../use/placement.md) and
[edges](../use/edge.md).`},
	))
}

func TestWorkloadFileReference(t *testing.T) {
	checkReference(t, "workload-file.md", `# Workload and manifest reference

This page lists the keys of the files that `+"`ciao apply` and `ciao create workload`"+` read. Each
[YAML document](../use/workloads.md#yaml-files) is a manifest, a workload, a set of instances or a
security group. A key with dots is nested, and a duration is written like 30s or 5m.
[Limits](../use/limits.md) has the maximum sizes of lists and texts.
`+keySections(t,
		part{"Manifest keys", "cluster/config.manifestFile", "A manifest lists everything that should exist. [`ciao apply`](../use/cli.md) creates or updates it."},
		part{"Workload keys", "cluster/config.workloadFile", `A [workload](../use/workloads.md) is the template of instances. A meaning that begins with a kind,
such as "container:", applies only to that kind. See also [configuration](../use/configuration.md),
[secrets](../use/secrets.md), [health checks](../use/health.md), [volumes](../use/volumes.md),
[networking](../use/networking.md) and [placement](../use/placement.md).`},
		part{"Instance keys", "cluster/config.Instances", "These instances belong to no service. `ciao apply` creates those that are missing."},
		part{"Service keys", "cluster/config.serviceFile", "A [service](../use/services.md) keeps instances of a workload running, and updates them."},
		part{"Route keys", "cluster.Route", `A [route](../use/ingress.md) serves a service at a URL. See also its
[options](../use/route-options.md).`},
		part{"Job keys", "cluster/config.Job", "A [job](../use/jobs.md) runs a workload to completion, on request or on a schedule."},
		part{"Volume keys", "cluster/config.Volume", "`ciao apply` creates a missing [volume](../use/volumes.md), and never deletes one."},
		part{"Backup repository keys", "cluster/config.repositoryFile", "A repository stores [backups](../use/backups.md). Paths are relative to the manifest."},
		part{"Security group keys", "cluster/config.securityGroupFile", "A [security group](../use/security-groups.md) filters the traffic of its members."},
		part{"Security group rule keys", "cluster/config.ruleFile", "A peer is the name of a group, an address, a prefix, `subnet`, `outside` or `any`."},
	))
}

func TestVMFileReference(t *testing.T) {
	checkReference(t, "vm-file.md", `# ccloudvm.yaml and VM workload reference

This page lists the keys of a [development VM's workload](../use/vm-workloads.md), and of a
[project's ccloudvm.yaml](../use/vm-projects.md). A key with dots is nested.
`+keySections(t,
		part{"Keys of a VM workload", "ccloudvm/workload.specFile", `These keys form the file's first YAML document, which a cloud-config may follow. A default applies
only if no inherited workload sets the key. See also [development VMs](../use/ccloudvm.md) and
[sandboxes](../use/vm-sandboxes.md).`},
	))
}
