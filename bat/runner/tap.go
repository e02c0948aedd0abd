package runner

import (
	"bytes"
	"fmt"
	"io"
	"strings"

	"github.com/ciaocloud/ciao/bat"
)

// writeTAP writes TAP version 13, which is the newest that Debian 12's prove accepts. Readers of
// version 14 accept it too.
func writeTAP(w io.Writer, r result) error {
	var text bytes.Buffer
	outcomes := r.all()
	fmt.Fprintf(&text, "TAP version 13\n1..%d\n", len(outcomes))
	for _, fact := range r.facts() {
		fmt.Fprintf(&text, "# %s: %s\n", fact.Name, oneLine(fact.Value))
	}
	for i, o := range outcomes {
		verdict, directive := "ok", ""
		switch o.Status {
		case bat.Failed:
			verdict = "not ok"
		case bat.Skipped:
			directive = " # SKIP " + oneLine(o.Reason)
		case bat.NotRun:
			directive = " # SKIP not run: " + oneLine(o.Reason)
		}
		fmt.Fprintf(&text, "%s %d - %s%s\n", verdict, i+1, escapeTAP(o.Name()), directive)
		if o.Status == bat.Failed {
			writeDiagnostic(&text, o)
		}
	}
	if _, err := w.Write(text.Bytes()); err != nil {
		return fmt.Errorf("write TAP: %w", err)
	}
	return nil
}

// writeDiagnostic writes the YAML block of a failure. prove reads only a subset of YAML, which a
// library does not keep to: short quoted strings, and `|` blocks without blank or indented lines.
func writeDiagnostic(w io.Writer, o bat.Outcome) {
	fmt.Fprintf(w, "  ---\n  message: %.2000q\n  severity: fail\n  duration_s: %s\n  promised: %q\n  expected: %q\n",
		clean(o.Reason), seconds(o.Took), o.Test.Summary, o.Test.Expected)
	header := "  log: |\n"
	for line := range strings.Lines(strings.Join(o.Log, "\n")) {
		if line = oneLine(line); line != "" {
			fmt.Fprintf(w, "%s    %s\n", header, line)
			header = ""
		}
	}
	fmt.Fprint(w, "  ...\n")
}

func oneLine(text string) string { return strings.Join(strings.Fields(clean(text)), " ") }

// escapeTAP keeps a description from being read as a directive.
func escapeTAP(text string) string { return strings.NewReplacer(`\`, `\\`, "#", `\#`).Replace(text) }
