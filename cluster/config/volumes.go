package config

import (
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
)

// InVolume prefixes err with the file and line of a key of Volumes[n]. The key may be empty.
func (f *Files) InVolume(n int, key string, err error) error {
	return in(f.volumes, n, key, translatedIn(f.located.volumes, n, key, err))
}

func (r *reading) volume(v Volume, in part) {
	if len(r.malformed) > 0 || r.stopped() {
		return
	}
	r.Volumes, r.volumes = append(r.Volumes, v), append(r.volumes, in)
	switch other, taken := r.ownerFiles["volume "+v.Name]; {
	case !cluster.ValidName(v.Name) || cluster.ValidID(v.Name):
		r.add(in, "name", fmt.Sprintf("%.70q is not a name; use at most 63 lower-case letters, digits and hyphens", v.Name))
	case taken && other == r.name:
		r.add(in, "name", fmt.Sprintf("%q is the name of another volume in this file", v.Name))
	case taken:
		r.add(in, "name", fmt.Sprintf("volume %s is in %s, too; remove one of them", v.Name, other))
	}
	r.ownerFiles["volume "+v.Name] = r.name
	switch {
	case v.From != "" && v.Image != "":
		r.add(in, "from", "a volume has one source; remove image or from")
	case v.From == "" && v.Part != "":
		r.add(in, "part", "needs from, a snapshot or backup")
	case v.SizeMiB == 0 && v.Image == "" && v.From == "":
		r.add(in, "size_mib", "is required unless image is given")
	case v.SizeMiB < 0 || v.SizeMiB > cluster.MaxVolumeMiB:
		r.add(in, "size_mib", fmt.Sprintf("must be from 1 to %d", cluster.MaxVolumeMiB))
	}
	if v.Storage != "" && v.Storage != cluster.StorageLocal && v.Storage != cluster.StorageCeph {
		r.add(in, "storage", fmt.Sprintf("%.40q is not a storage backend; use local or ceph, or omit it", v.Storage))
	}
	if v.Image != "" && !cluster.ValidImageName(v.Image) {
		r.add(in, "image", fmt.Sprintf("%.70q is not the name of an uploaded image; `ciao list images` shows them", v.Image))
	}
}
