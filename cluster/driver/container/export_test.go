package container

// UseEngineNetworks makes the driver create containers as released versions did.
func (d *Driver) UseEngineNetworks() { d.hooking.known, d.hooking.usable = true, false }
