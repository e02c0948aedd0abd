package machinetest

import (
	"strings"
	"testing"
)

func TestPageCommands(t *testing.T) {
	const page = "# Page\n\n```sh\na b   # why\nc # → it's\n```\n<!-- not run: no network -->\n```sh\nd\n```\n```yaml\ne: f\n```\n"
	script, count, err := PageCommands(page, "")
	if want := "\n\n\na b   # why\nprints 'it'\\''s' 'c'\n" + strings.Repeat("\n", 8); script != want || count != 2 || err != nil {
		t.Errorf("%q, %d, %v; want %q", script, count, err, want)
	}
	if _, _, err := PageCommands("<!-- slow -->\n```sh\na\n```\n", ""); err == nil || !strings.HasPrefix(err.Error(), "1: ") {
		t.Errorf("a mark without a reason: %v", err)
	}
	script, count, err = ExampleCommands("# A thing.\n#\n#   a\n# Then:\n#\n#   b\nname: x\n#   c\n")
	if want := "\n\na\n\n\nb\n"; script != want || count != 2 || err != nil {
		t.Errorf("%q, %d, %v; want %q", script, count, err, want)
	}
	if _, _, err := ExampleCommands("name: x\n"); err == nil {
		t.Error("an example without a command is taken")
	}
}
