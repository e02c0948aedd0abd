package imagearchive

import "encoding/json"

// Bounds of an image's settings. The engine makes a volume for each VOLUME, and copies the labels
// into every event and every list of containers.
const (
	MaxVolumes       = 64
	MaxSettingsBytes = 256 << 10
	maxVolumePath    = 255
)

// CheckSettings refuses an image whose defaults for containers, the JSON object "config" of its
// configuration, would burden the engine, which tenants share.
func CheckSettings(text []byte) error {
	if len(text) > MaxSettingsBytes {
		return invalid("the image's labels, variables and other settings take %d KiB; build it with at most %d KiB", len(text)>>10, MaxSettingsBytes>>10)
	}
	var settings struct{ Volumes map[string]struct{} }
	if err := json.Unmarshal(text, &settings); err != nil && len(text) > 0 {
		return invalid("the image's settings are damaged (%.200v); build it again", err)
	}
	if len(settings.Volumes) > MaxVolumes {
		return invalid("the image declares %d volumes; build it with at most %d", len(settings.Volumes), MaxVolumes)
	}
	for path := range settings.Volumes {
		if len(path) > maxVolumePath {
			return invalid("the image declares a volume with a path of %d bytes; build it with at most %d", len(path), maxVolumePath)
		}
	}
	return nil
}
