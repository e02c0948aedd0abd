package nouns

import (
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster/api"
)

// ofMounts lists the distinct values that the mounts of a volume have.
func ofMounts(v api.Volume, value func(api.VolumeMount) string) string {
	mounts := v.Mounts()
	if len(mounts) == 0 {
		return value(api.VolumeMount{Target: v.Target, ReadOnly: v.ReadOnly})
	}
	var values []string
	for _, m := range mounts {
		if text := value(m); text != "" && !slices.Contains(values, text) {
			values = append(values, text)
		}
	}
	return strings.Join(values, ", ")
}

// sharedBy describes each mount of a shared volume.
func sharedBy(v api.Volume) string {
	if v.SharedBy == nil {
		return ""
	}
	var mounts []string
	for _, m := range v.Mounts() {
		text := m.Instance + " at " + m.Target
		if m.Subpath != "" {
			text += " (subpath " + m.Subpath + ")"
		}
		if m.ReadOnly {
			text += " (read-only)"
		}
		mounts = append(mounts, text)
	}
	return strings.Join(mounts, ", ")
}

// VolumeSyntax describes what ParseVolume reads, for error messages.
const VolumeSyntax = "VOLUME:TARGET, or VOLUME:TARGET:ro for read-only; the options may also be shared or ro,shared"

// ParseVolume reads VOLUME[:TARGET[:OPTIONS]], where the options are ro, shared or ro,shared.
func ParseVolume(text string) (volume api.InstanceVolume, ok bool) {
	name, target, _ := strings.Cut(text, ":")
	target, options, given := strings.Cut(target, ":")
	volume, ok = api.InstanceVolume{Volume: name, Target: target}, name != ""
	for option := range strings.SplitSeq(options, ",") {
		volume.ReadOnly, volume.Shared = volume.ReadOnly || option == "ro", volume.Shared || option == "shared"
		ok = ok && (!given || option == "ro" || option == "shared")
	}
	return volume, ok
}
