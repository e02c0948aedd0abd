// Package keyfile reads public SSH keys from the user's files, and refuses private ones before they
// leave the machine.
package keyfile

import (
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/terminal"
	"github.com/ciaocloud/ciao/internal/textfile"
)

// maxKeyFile bounds what is read of what may be no key at all, in bytes.
const maxKeyFile = 64 << 10

// Read reads a public key, and looks at it here: a private one must not leave this machine.
func Read(name string, stdin bool, in io.Reader) (string, error) {
	if (name == "") == !stdin {
		return "", terminal.Usage("name the public key: --file ~/.ssh/id_ed25519.pub, or --stdin")
	}
	if !stdin {
		file, err := os.Open(name)
		if err != nil {
			return "", fmt.Errorf("%w: --file: %w", cluster.ErrInvalid, err)
		}
		defer file.Close()
		in = file
	}
	content, err := io.ReadAll(io.LimitReader(in, maxKeyFile))
	if err != nil {
		return "", fmt.Errorf("%w: read the public key: %w", cluster.ErrInvalid, err)
	}
	text, err := textfile.Decode(content)
	if err != nil {
		return "", fmt.Errorf("%w: the public key: %w", cluster.ErrInvalid, err)
	}
	if _, _, err := cluster.ParseSSHKey(text); err != nil {
		return "", err
	}
	return text, nil
}

// Add takes the values of --ssh-key: what may be the name of a key that the tenant keeps is
// one; everything else is a file.
func Add(request *api.CreateInstances, values []string) (err error) {
	var files []string
	for _, value := range values {
		if cluster.ValidName(value) {
			request.SSHKeyNames = append(request.SSHKeyNames, value)
		} else {
			files = append(files, value)
		}
	}
	request.SSHKeys, err = readKeys(files)
	return err
}

// ReadStart reads at most limit bytes of a file, because a device has no end.
func ReadStart(name string, limit int64) ([]byte, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return io.ReadAll(io.LimitReader(file, limit))
}

// readKeys reads the lines of files with public keys.
func readKeys(files []string) ([]string, error) {
	var keys []string
	for _, name := range files {
		data, err := ReadStart(name, cluster.MaxSSHKeys*maxKeyFile)
		if err != nil {
			return nil, fmt.Errorf("%w: --ssh-key: %w", cluster.ErrInvalid, err)
		}
		text, err := textfile.Decode(data)
		if err != nil {
			return nil, fmt.Errorf("%w: --ssh-key %s: %w", cluster.ErrInvalid, name, err)
		}
		if strings.Contains(text, "PRIVATE KEY") {
			return nil, fmt.Errorf("%w: --ssh-key %s is a private key; give the public one, %[2]s.pub", cluster.ErrInvalid, name)
		}
		for line := range strings.Lines(text) {
			if line = strings.TrimSpace(line); line != "" && !strings.HasPrefix(line, "#") {
				keys = append(keys, line)
			}
		}
	}
	return keys, nil
}
