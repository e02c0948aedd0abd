package container

import (
	"bytes"
	"io"
	"strings"
)

// complaint is the output of a command. If a command cannot begin, the engine writes the reason
// into the output, after these words, and reports exit code 126 whatever the reason. So output that
// begins with them is held back until the exit code is known.
type complaint struct {
	out  io.Writer
	held []byte
	past bool // the command's own output has begun
}

const (
	cannotBegin  = "OCI runtime exec failed: "
	maxComplaint = 8 << 10 // bytes
)

// Write implements io.Writer.
func (c *complaint) Write(data []byte) (int, error) {
	if c.past {
		return c.out.Write(data)
	}
	c.held = append(c.held, data...)
	begun := min(len(c.held), len(cannotBegin))
	if string(c.held[:begun]) == cannotBegin[:begun] && len(c.held) <= maxComplaint {
		return len(data), nil
	}
	c.past = true
	_, err := c.out.Write(c.held)
	return len(data), err
}

// judge returns the exit code as a shell does: 127 for a missing command, 126 for one that cannot
// be executed.
func (c *complaint) judge(code int, errors io.Writer) (int, error) {
	why, complained := bytes.CutPrefix(c.held, []byte(cannotBegin))
	if c.past || !complained || code != 126 && code != 127 {
		if !c.past && len(c.held) > 0 {
			_, err := c.out.Write(c.held)
			return code, err
		}
		return code, nil
	}
	text := strings.TrimSuffix(strings.TrimSpace(string(why)), ": unknown")
	code = 126
	if strings.Contains(text, "executable file not found") || strings.Contains(text, "no such file or directory") {
		code = 127
	}
	_, err := io.WriteString(errors, text+"\n")
	return code, err
}
