// Package config reads the files that people write: the cluster file of the daemons, and workloads.
// It reports all problems at once, each with its line and column, and a file that it returns is
// complete and valid. Start reading at [Load] and [ParseManifest].
//
// A key of the cluster file is declared in keys.go, gets its default in defaults.go and is checked
// in validate.go.
package config

import (
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"syscall"

	"go.yaml.in/yaml/v4"

	"github.com/ciaocloud/ciao/cluster"
)

// Version is the version of the cluster file that this program reads.
const Version = "ciao/v1"

// Ports of the daemons (reference: ciao's own).
const (
	SSNTPPort = 8888
	APIPort   = 8889
	StorePort = 8896 // between the members of the embedded store
	MovePort  = 8897 // between the nodes of a move
)

// MaxFile bounds what is read of any file, in bytes.
const MaxFile = 1 << 20

// Load reads the cluster file.
func Load(name string) (Cluster, error) { return load(name, Parse) }

// Parse reads a cluster file from memory; name is used in messages.
func Parse(name string, data []byte) (Cluster, error) { return parseCluster(name, data) }

// parseCluster is Parse, except that the optional keys may be missing.
func parseCluster(name string, data []byte, optional ...string) (Cluster, error) {
	document, err := parseOne(name, data)
	if err != nil {
		return Cluster{}, err
	}
	if err := checkVersion(name, document); err != nil {
		return Cluster{}, err
	}
	document.AllowComments() // a value that is commented out means the default
	var c Cluster
	places, err := document.Decode(&c)
	if err != nil {
		return Cluster{}, invalid(name, err)
	}
	written := c
	c.setDefaults()
	keepZeros(places, "", reflect.ValueOf(written), reflect.ValueOf(&c).Elem())
	problems := slices.DeleteFunc(c.validate(), func(problem cluster.FieldError) bool {
		_, written := places[problem.Path]
		return !written && slices.Contains(optional, problem.Path)
	})
	c.Web.OIDC.closeEmptyFilter(places)
	if err := problems.Err(); err != nil {
		return Cluster{}, locate(name, places, err)
	}
	return c, nil
}

// Format writes a cluster file that Parse reads back.
func Format(c Cluster) ([]byte, error) {
	data, err := yaml.Dump(c)
	if err != nil {
		return nil, fmt.Errorf("write the cluster file: %w", err)
	}
	return data, nil
}

// load opens a file and parses it.
func load[T any](name string, parse func(name string, data []byte) (T, error)) (parsed T, err error) {
	data, err := ReadFile(name)
	if err != nil {
		return parsed, err
	}
	return parse(name, data)
}

// readAll reads a document to its end, but at most MaxFile bytes, because a device has no end, and
// parses it.
func readAll[T any](name string, r io.Reader, parse func(name string, data []byte) (T, error)) (parsed T, err error) {
	data, err := io.ReadAll(io.LimitReader(r, MaxFile+1))
	switch {
	case errors.Is(err, syscall.EISDIR):
		return parsed, fmt.Errorf("%s: %w: it is a directory; name a file", name, cluster.ErrInvalid)
	case err != nil:
		return parsed, err
	case len(data) > MaxFile:
		return parsed, fmt.Errorf("%s: %w: a file of this kind has at most %d bytes", name, cluster.ErrTooLarge, MaxFile)
	}
	return parse(name, data)
}
