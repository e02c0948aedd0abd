package cluster

// File is a small file that a workload puts into its instances.
type File struct {
	Target  string `json:"target" doc:"absolute path in the instance"`
	Content string `json:"content,omitempty" doc:"its text"`
	Base64  bool   `json:"base64,omitempty" doc:"content is in base64, because it is not UTF-8 text"`
	Mode    string `json:"mode,omitempty" doc:"permissions in octal; 0644 by default"`
}

// Capabilities changes the Linux capabilities of a container, by their names in capabilities(7).
type Capabilities struct {
	Add  []string `json:"add,omitempty" maxItems:"64" doc:"such as NET_BIND_SERVICE; those beyond the engine's default set need the tenant's permission for privileged containers"`
	Drop []string `json:"drop,omitempty" maxItems:"64" doc:"ALL drops all but those in add"`
}

// Bounds of a workload's files.
const (
	MaxFiles     = 32
	MaxFileBytes = 64 << 10 // of all together
)
