package cli

import (
	"encoding/json"
	"errors"
	"os"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// A result is the content of the file of --result. The exit codes of ccloudvm overlap with those of
// commands.
type result struct {
	ExitCode int `json:"exit_code"`
	// Cause is "command" if the code is the command's own, or else "timeout", "interrupt" or
	// "ccloudvm".
	Cause string `json:"cause"`
	Error string `json:"error,omitempty"`
}

func resultOf(err error) result {
	r := result{ExitCode: terminal.ExitCode(err, exitCode), Cause: "ccloudvm"}
	switch {
	case err == nil || errors.As(err, new(*guest.ExitError)) && !errors.As(err, new(*ccloudvm.Error)):
		return result{ExitCode: r.ExitCode, Cause: "command"}
	case r.ExitCode == exitTimeout:
		r.Cause = "timeout"
	case r.ExitCode == exitInterrupted:
		r.Cause = "interrupt"
	}
	r.Error = err.Error()
	return r
}

// openResult empties the file of --result, before a guest can replace its path with a link. record
// writes the outcome of the run.
func openResult(path string) (record func(error) error, err error) {
	if path == "" {
		return func(error) error { return nil }, nil
	}
	file, err := os.Create(absolute(path))
	if err != nil {
		return nil, terminal.Usage("--result: %v; name a file in an existing directory", err)
	}
	return func(outcome error) error {
		_ = file.Truncate(0) // a guest may have written to it; this fails for a pipe
		if err := errors.Join(json.NewEncoder(file).Encode(resultOf(outcome)), file.Close()); err != nil {
			return ccloudvm.HostError("cannot write the result", err)
		}
		return nil
	}, nil
}
