package instance

// Hint is [Record.Hint] for the instance with that name.
func (m *Manager) Hint(name, advice string) string {
	r, err := m.Layout.Load(name)
	if err != nil {
		return ""
	}
	return r.Hint(advice)
}
