package api

// ConfigureVolume changes the settings of a volume. Omitted fields are unchanged.
type ConfigureVolume struct {
	SizeMiB int64 `json:"size_mib,omitempty" doc:"at least its present size"`
	Backup  *bool `json:"backup,omitempty" doc:"whether backups include it"`
}

// ResizeInstance changes the requirements of an instance. Omitted fields are unchanged.
type ResizeInstance struct {
	VCPUs     float64 `json:"vcpus,omitempty"`
	MemoryMiB int64   `json:"memory_mib,omitempty"`
	DiskMiB   int64   `json:"disk_mib,omitempty" doc:"a VM's disk can only grow"`
}

// Resize is the status of an instance's last resize, if that is unfinished or was refused.
type Resize struct {
	Pending   bool    `json:"pending,omitempty" doc:"its node has yet to apply it"`
	Reason    string  `json:"reason,omitempty" doc:"why it is pending, or else why its node refused it"`
	VCPUs     float64 `json:"vcpus,omitempty" doc:"what a VM runs with until its next start"`
	MemoryMiB int64   `json:"memory_mib,omitempty" doc:"what a VM runs with until its next start"`
}
