package container

import (
	"bytes"
	"fmt"
	"io"
	"regexp"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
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

// notThere is runc's complaint about a container's program, at the end of the engine's long one.
var notThere = regexp.MustCompile(`exec: (".*"): (?:executable file not found|stat .*: no such file)`)

// missingProgram says in a user's words that a container's program is missing; nil for any other
// result of a start.
func missingProgram(err error) error {
	if err == nil {
		return nil
	}
	found := notThere.FindStringSubmatch(err.Error())
	switch {
	case found == nil:
		return nil
	case strings.Contains(found[1], " "):
		return fmt.Errorf("%w: its image has no program %s; write each word of the command as an item of its own, or begin it with sh, -c", cluster.ErrInvalid, found[1])
	}
	return fmt.Errorf("%w: its image has no program %s; correct the workload's command or entrypoint", cluster.ErrInvalid, found[1])
}
