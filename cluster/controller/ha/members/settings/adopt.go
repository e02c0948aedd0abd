package settings

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/internal/statefile"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// Adopt returns the text of a controller's cluster file with the cluster's settings, and writes the
// files that the text names. The caller writes the text, and adds the API names to its certificate.
func Adopt(ctx context.Context, clusterFile, text string, s cluster.ControllerSettings) (string, error) {
	c, err := config.Parse(clusterFile, []byte(text))
	if err != nil {
		return "", err
	}
	lock, err := lockRecord(ctx, c)
	if err != nil {
		return "", err
	}
	defer lock.Close()
	own := read(c)
	r, err := readRecord(c)
	if err != nil {
		return "", err
	}
	if len(r.Known) == 0 && c.Web.Listen != "" && !isCopy(c.PKI, c.Web.Certificate) {
		r.OwnWeb = slices.ContainsFunc(own.keys, func(k key) bool { return k.daemon && !k.same(own.ControllerSettings, s) })
	}
	_, keys := r.classify(c.PKI, own)
	change := adoption{values: map[string]any{}, files: map[string][]byte{}}
	for _, k := range keys {
		r.Known[k.path] = slices.Compact(slices.Sorted(slices.Values(append(r.Known[k.path], k.digest(own.ControllerSettings), k.digest(s)))))
		lost := k.file && k.value != "" && own.Files[k.path] == nil
		if lost || !k.same(own.ControllerSettings, s) {
			change.add(c, k, s)
		}
	}
	if text, err = yamlfile.Remove(text, change.removed...); err != nil {
		return "", err
	}
	if text, err = yamlfile.Set(text, change.values); err != nil {
		return "", err
	}
	if _, err := config.Parse(clusterFile, []byte(text)); err != nil {
		return "", cluster.Wrap(err, "the cluster's settings conflict with this machine's")
	}
	if err := r.write(c); err != nil { // first, so that no new value is taken for an edit
		return "", err
	}
	return text, change.writeFiles()
}

// adoption is the change to one machine.
type adoption struct {
	removed []string          // paths of keys
	values  map[string]any    // by path
	files   map[string][]byte // by name
}

func (a *adoption) add(c config.Cluster, k key, s cluster.ControllerSettings) {
	value := s.Keys[k.path]
	content, isFile := s.Files[k.path]
	switch {
	case isFile:
		name := filepath.Join(copies(c.PKI), k.path)
		if value == selfSigned {
			name = SelfSignedFile(c.PKI)
		}
		if a.files[name] = content; k.value != name { // a new cluster file restarts daemons
			a.values[k.path] = name
		}
	case value == "":
		a.removed = append(a.removed, k.path)
	case k.path == "web.listen":
		a.values[k.path] = ownListen(c, value)
	case strings.HasPrefix(value, "{"): // mappings would be merged
		a.removed = append(a.removed, k.path)
		fallthrough
	default:
		a.values[k.path] = json.RawMessage(value)
	}
}

// ownListen returns the shared value of web.listen with this machine's address for ownHost.
func ownListen(c config.Cluster, value string) (listen string) {
	_ = json.Unmarshal([]byte(value), &listen) // read has encoded it
	host, port, _ := net.SplitHostPort(listen)
	if host != ownHost {
		return listen
	}
	present, _, specific := specificHost(c.Web.Listen)
	if !specific {
		present = ""
	}
	host, _, _ = net.SplitHostPort(c.Controller.Address)
	return net.JoinHostPort(cmp.Or(present, host), port)
}

func (a *adoption) writeFiles() error {
	for name, content := range a.files {
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			return err
		}
		if err := statefile.Write(name, content, true); err != nil {
			return err
		}
	}
	return nil
}

// namesCopies reports whether a cluster file names an adopted file.
func namesCopies(c config.Cluster) bool {
	return slices.ContainsFunc(keysOf(c), func(k key) bool { return k.file && filepath.Dir(k.value.(string)) == copies(c.PKI) })
}

// Forget removes the machine's record, so that the next adoption treats no value as an edit.
func Forget(c config.Cluster) error {
	return errors.Join(os.RemoveAll(c.Controller.SettingsFile()), os.RemoveAll(lockFile(c)))
}

// Erase removes the record, and the adopted files unless the machine's own web daemon needs them.
func Erase(c config.Cluster) error {
	err := Forget(c)
	if !namesCopies(c) {
		err = errors.Join(err, os.RemoveAll(copies(c.PKI)))
	}
	if c.Web.Certificate != SelfSignedFile(c.PKI) {
		err = errors.Join(err, os.RemoveAll(SelfSignedFile(c.PKI)))
	}
	return err
}
