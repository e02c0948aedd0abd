package guest

// maxOutput is far more than any of ccloudvm's own commands prints.
const maxOutput = 16 << 20

// Output collects the beginning of a program's output. The zero value is ready to use.
type Output struct {
	Truncated bool
	b         []byte
}

func (o *Output) Write(b []byte) (int, error) {
	room := maxOutput - len(o.b)
	o.b = append(o.b, b[:min(room, len(b))]...)
	o.Truncated = o.Truncated || len(b) > room
	return len(b), nil
}

func (o *Output) String() string { return string(o.b) }
