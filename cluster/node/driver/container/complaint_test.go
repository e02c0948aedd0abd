package container

import (
	"bytes"
	"testing"
)

func TestComplaint(t *testing.T) {
	const runc = "OCI runtime exec failed: exec failed: unable to start container process: exec: "
	for _, test := range []struct {
		name   string
		pieces []string
		code   int
		want   int
		out    string
		errors string
	}{
		{"not there", []string{runc, "\"nosuch\": executable file not found in $PATH: unknown\r\n"}, 126, 127, "", "exec failed: unable to start container process: exec: \"nosuch\": executable file not found in $PATH\n"},
		{"not executable", []string{runc + "\"/etc\": permission denied: unknown\r\n"}, 126, 126, "", "exec failed: unable to start container process: exec: \"/etc\": permission denied\n"},
		{"a newer engine", []string{runc + "\"/x\": stat /x: no such file or directory\r\n"}, 127, 127, "", "exec failed: unable to start container process: exec: \"/x\": stat /x: no such file or directory\n"},
		{"output", []string{"O", "CI", " is a club\n", "more"}, 126, 126, "OCI is a club\nmore", ""},
		{"short output", []string{"OCI"}, 0, 0, "OCI", ""},
		{"no output", nil, 3, 3, "", ""},
		{"a command that prints the same and works", []string{runc}, 0, 0, runc, ""},
	} {
		var out, errors bytes.Buffer
		c := &complaint{out: &out}
		for _, piece := range test.pieces {
			if n, err := c.Write([]byte(piece)); n != len(piece) || err != nil {
				t.Errorf("%s: %d of %d bytes, %v", test.name, n, len(piece), err)
			}
		}
		code, err := c.judge(test.code, &errors)
		if code != test.want || err != nil || out.String() != test.out || errors.String() != test.errors {
			t.Errorf("%s: code %d, %v, output %q, errors %q", test.name, code, err, out.String(), errors.String())
		}
	}
}
