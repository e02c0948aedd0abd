package members

import (
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

const settingsKey = "cluster"

// SettingsRow stores the controllers' shared settings, encrypted. It implements settings.Row.
type SettingsRow struct{ Keys loop.Keys }

// Get returns the decrypted settings.
func (s SettingsRow) Get(r store.Reader) ([]byte, error) {
	row := state.ControllerSettings.Peek(r, settingsKey)
	if row == nil {
		return nil, fmt.Errorf("%w: no controller has stored its settings yet; its log says why", cluster.ErrNotFound)
	}
	text, ok := s.Keys.OpenKey(state.SettingsBinding, row.Sealed)
	if !ok {
		return nil, fmt.Errorf("%w: the controllers' settings were encrypted with another CA's key", cluster.ErrConflict)
	}
	return text, nil
}

// Put encrypts and stores the settings.
func (s SettingsRow) Put(tx store.Tx, text []byte) error {
	return state.ControllerSettings.Put(tx, state.SettingsRow{Key: settingsKey, Sealed: s.Keys.SealKey(state.SettingsBinding, text)})
}
