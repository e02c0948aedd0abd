package kernel

// StopAliases closes the sockets that would close with the agent's process.
func (c *CNCI) StopAliases() { c.opened.aliases.Close() }
