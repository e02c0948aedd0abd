package container

// UseEngineNetworks makes the driver create containers as released versions did.
func (d *Driver) UseEngineNetworks() { d.gating.known, d.gating.usable = true, false }
