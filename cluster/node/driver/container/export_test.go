package container

// UseEngineNetworks makes the driver create containers as released versions did.
func (d *Driver) UseEngineNetworks() { d.hooking.known, d.hooking.usable = true, false }

// AgeImages ends the protection of recently used images.
func (d *Driver) AgeImages() {
	for id, one := range d.images.pulled.images {
		d.images.pulled.images[id] = pulledImage{one.Names, one.Used.Add(-imageGrace)}
	}
}
