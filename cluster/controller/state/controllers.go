package state

import "github.com/ciaocloud/ciao/cluster"

// SettingsRow is the only row of ControllerSettings.
type SettingsRow struct {
	Key string `json:"key"`
	// Sealed is an encrypted cluster.ControllerSettings.
	Sealed []byte `json:"sealed"`
}

// SettingsBinding is the name under which SettingsRow.Sealed is encrypted.
const SettingsBinding = "controller settings"

// These tables are empty until a node is promoted.
var (
	Controllers        = table("controllers", func(c cluster.Controller) string { return c.Node })
	ControllerSettings = table("controller-settings", func(s SettingsRow) string { return s.Key })
)
