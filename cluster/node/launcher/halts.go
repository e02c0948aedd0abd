package launcher

// halt is the progress of a stop that no command has asked for: a move stops its instances on the
// source, and a broken mount stops its users. If they stay on the node, they start again in the
// same generation, and that does not count as an exit.
type halt uint8

const (
	notHalted halt = iota
	halting        // the stop may be unfinished, so the machine repeats it
	halted         // the stop is complete
)

// freeze handles the beginning of a move's last phase. Until thaw the machine begins nothing but a
// deletion, and so does not learn what the move does to the carrier.
func (m *machine) freeze() action {
	m.frozen = true
	return m.next()
}

// thaw handles the end of a move that has left the instance on the node.
func (m *machine) thaw() action {
	if !m.frozen {
		return action{}
	}
	m.frozen = false
	return m.changed()
}
