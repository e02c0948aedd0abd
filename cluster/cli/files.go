package cli

import (
	"bytes"
	"io"

	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/internal/filekind"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// readFiles adds the named files in order; - is standard input.
func readFiles(files *config.Files, names []string, in io.Reader) (err error) {
	for _, name := range names {
		if name == "-" {
			err = files.Read(terminal.FileTitle(name), in)
		} else {
			err = files.Load(name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// peekCompose reports whether a file is a Compose file, and leaves it to be read again.
func peekCompose(name string, in *io.Reader) (bool, error) {
	if name == "-" {
		data, err := config.ReadAll(terminal.FileTitle(name), *in)
		*in = bytes.NewReader(data)
		return compose.IsCompose(data), err
	}
	if info, err := filekind.Stat(name); err != nil || !info.Mode().IsRegular() {
		return false, nil // a pipe can be read only once
	}
	data, err := config.ReadFile(name)
	return compose.IsCompose(data), err
}
