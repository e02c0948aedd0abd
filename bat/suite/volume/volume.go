// Package volume tests volumes: storage that outlives instances.
package volume

import (
	"time"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
)

// Suite lists the tests. Most are about containers, which are the quickest to look into.
func Suite() bat.Suite {
	return bat.Suite{Name: "volume", Summary: "volumes: storage that outlives instances", Tests: []bat.Test{
		{
			Name:        "Life",
			Summary:     "Volumes are created, listed, shown, counted and deleted.",
			Description: "Creates, lists, shows and deletes ten volumes with the CLI, and tries invalid requests.",
			Expected:    "All are available with the requested size, and usage is exact. Invalid requests leave nothing. After deletion nothing is listed or counted.",
			Run:         life,
		},
		{
			Name:        "Quota",
			Summary:     "A request over the volume or disk quota is refused entirely.",
			Description: "Fills the quota of volumes, then of disk, and requests a volume, a copy and an instance with a volume.",
			Expected:    "Each exits with code 6 and creates nothing. Deleting a volume makes room.",
			Run:         quota,
		},
		{
			Name:        "Data",
			Summary:     "A volume keeps its data between instances, and a read-only mount cannot change it.",
			Description: "A container writes to a volume and is deleted. A second mounts it read-only, and a third writes again.",
			Expected:    "The volume is available after each deletion, and a local one stays on its node. Both later containers read the data, and only the third can write.",
			AnyStorage:  true,
			Run:         data,
		},
		{
			Name:        "Shutdown",
			Summary:     "A deleted instance can save its data to its volume.",
			Description: "Deletes a running container that writes to its volume only after its stop signal.",
			Expected:    "The next container reads the data.",
			AnyStorage:  true,
			Run:         shutdown,
		},
		{
			Name:        "AttachDetach",
			Summary:     "A volume can be attached to a stopped instance and detached from it.",
			Description: "Attaches a volume to a stopped container, which writes to it when started. Then detaches it and mounts it in another.",
			Expected:    "The container has the volume only while it is attached, and the other reads what was written.",
			AnyStorage:  true,
			Run:         attachDetach,
		},
		{
			Name:        "RunningMachine",
			Summary:     "A VM boots from a volume, and disks can be attached and detached while it runs.",
			Description: "Boots a VM from a volume created from an image. Attaches a second volume, which the guest writes to, detaches it, attaches it again, and stops the VM.",
			Expected:    "The boot volume cannot be detached, and outlives the VM. The guest sees the disk by its serial number only while it is attached, with its data. Attaching twice exits with code 4.",
			Timeout:     4 * time.Minute,
			StartsVMs:   true,
			Run:         runningMachine,
		},
		{
			Name:        "InCeph",
			Summary:     "VM disks in Ceph behave like local ones.",
			Description: "Like RunningMachine, with volumes in Ceph.",
			Expected:    "The same results, and the volumes belong to no node.",
			Timeout:     4 * time.Minute,
			StartsVMs:   true,
			Storage:     cluster.StorageCeph,
			Run:         runningMachine,
		},
		{
			Name:        "InUse",
			Summary:     "A volume in use cannot be attached again, copied, deleted, or detached from a running container.",
			Description: "Tries each with a running and a stopped instance, and detaches an unattached volume.",
			Expected:    "Exit code 4 with a remedy, and nothing changes.",
			Run:         inUse,
		},
		{
			Name:        "Shared",
			Summary:     "Containers share a volume, and it is filled while one of them runs.",
			Description: "A reader runs with an empty volume. A writer mounts it at /bin and at a second target, and adds a file.",
			Expected:    "Both run on one node. The reader sees the image's files and the new one, and cannot write.",
			AnyStorage:  true,
			Run:         shared,
		},
		{
			Name:        "Subpath",
			Summary:     "A container can mount one directory of a volume.",
			Description: "A container mounts a directory that another has created, and adds a file.",
			Expected:    "It sees only that directory, and its file is in the volume afterwards.",
			AnyStorage:  true,
			Run:         subpath,
		},
		{
			Name:        "FromImage",
			Summary:     "A volume can be created from an image.",
			Description: "Uploads a 3.5 MiB tar and a disk, and creates volumes with and without a size. Tries too small a size, and a disk for a container.",
			Expected:    "The size is the requested one, or the image's rounded up to MiB, with spare room in Ceph. A container reads the files. Both invalid requests are refused.",
			AnyStorage:  true,
			Run:         fromImage,
		},
		{
			Name:        "FromVolume",
			Summary:     "A copy of a volume is independent of the original.",
			Description: "Copies a volume with data, with and without a size. A container reads both copies and changes one.",
			Expected:    "The copies have the data and the right size, and the original does not change.",
			AnyStorage:  true,
			Run:         fromVolume,
		},
		{
			Name:        "Tenants",
			Summary:     "A tenant cannot see or use another tenant's volumes.",
			Description: "Another tenant tries to list, show, detach, copy, delete and mount a volume.",
			Expected:    "Each attempt returns not found, and the volume is unchanged.",
			Run:         tenants,
		},
		{
			Name:        "Workload",
			Summary:     "Each instance gets its workload's volumes, and ephemeral ones are deleted with it.",
			Description: "Starts and deletes two instances of a workload with an ephemeral and a persistent volume.",
			Expected:    "Each has two volumes. Afterwards only the persistent ones remain, and usage is exact.",
			AnyStorage:  true,
			Run:         workload,
		},
		{
			Name:        "FailedStart",
			Summary:     "Deleting an instance that never started frees its volumes.",
			Description: "Deletes an instance with a volume after it failed for a missing image, and another right after creating it.",
			Expected:    "The volume is available both times, and another instance uses it.",
			AnyStorage:  true,
			Run:         failedStart,
		},
	}}
}
