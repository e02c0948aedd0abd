package secret

import (
	"encoding/json"
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
)

// channelBinding ties an address to its row, so that it cannot be copied into another tenant's.
func channelBinding(c cluster.Channel) []byte {
	return fmt.Appendf(nil, "channel/%s/%s/%t", c.Tenant, c.ID, c.Trusted)
}

// SealChannel encrypts an address and credentials into a row, whose Tenant, ID and Trusted must be
// set.
func (v *Vault) SealChannel(c *cluster.Channel, access cluster.ChannelAccess) {
	value, _ := json.Marshal(access) // it holds only strings
	c.Sealed = v.sealer.encrypt(value, channelBinding(*c))
}

// OpenChannel returns a channel's address and credentials.
func (v *Vault) OpenChannel(c cluster.Channel) (access cluster.ChannelAccess, err error) {
	value, ok := v.sealer.decrypt(c.Sealed, channelBinding(c))
	if !ok || json.Unmarshal(value, &access) != nil {
		return access, fmt.Errorf("%w: its address was encrypted under another CA's key; store it again with `ciao update channel %s --address-file FILE`",
			cluster.ErrConflict, c.Name)
	}
	return access, nil
}
