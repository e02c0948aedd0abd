package state

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// namePattern is what both an instance and the host name of its guest can be called (RFC 1123).
var namePattern = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9-]{0,61}[A-Za-z0-9])?$`)

// CheckName refuses what cannot be the name of an instance.
func CheckName(name string) error {
	if !namePattern.MatchString(name) {
		return &ccloudvm.Error{Class: ccloudvm.ErrInvalid,
			Text: fmt.Sprintf("%q is not a valid instance name: use 1 to 63 letters, digits and dashes, with no dash at either end", name)}
	}
	return nil
}

// Names are the instances there are, sorted, whatever state they are in.
func (l Layout) Names() ([]string, error) {
	entries, err := os.ReadDir(filepath.Join(l.State, InstancesDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, ccloudvm.HostError("cannot list the instances", err)
	}
	var names []string
	for _, e := range entries {
		if e.IsDir() && namePattern.MatchString(e.Name()) {
			names = append(names, e.Name())
		}
	}
	return names, nil
}

// NotFound returns the error for an unknown name, with the nearest names.
func (l Layout) NotFound(name string) error {
	names, _ := l.Names()
	text := fmt.Sprintf("there is no instance %q", name)
	if near := yamlfile.Nearest(name, names); len(near) > 0 {
		text += ": did you mean " + strings.Join(near, " or ") + "?"
	} else if len(names) > 0 {
		text += ": there are " + strings.Join(names, ", ")
	} else {
		text += ": there are none (create one with `ccloudvm create debian-12`)"
	}
	return &ccloudvm.Error{Class: ccloudvm.ErrNotFound, Text: text}
}

var notInName = regexp.MustCompile(`[^A-Za-z0-9]+`)

// ChooseName returns the requested name if it is free. Without one it numbers the workload's name:
// ciao, ciao-2, ciao-3, …
func ChooseName(asked, ref string, taken []string) (string, error) {
	if asked != "" {
		if err := CheckName(asked); err != nil {
			return "", err
		}
		if slices.Contains(taken, asked) {
			return "", &ccloudvm.Error{Class: ccloudvm.ErrExists,
				Text: fmt.Sprintf("instance %s already exists: choose another name, or delete it with `ccloudvm delete %s`", asked, asked)}
		}
		return asked, nil
	}
	base := strings.TrimSuffix(strings.TrimSuffix(filepath.Base(ref), ".yaml"), ".yml")
	base = strings.Trim(notInName.ReplaceAllString(base, "-"), "-")
	base = strings.Trim(base[:min(len(base), 50)], "-")
	if base == "" {
		base = "vm"
	}
	name := base
	for i := 2; slices.Contains(taken, name); i++ {
		name = base + "-" + strconv.Itoa(i)
	}
	return name, nil
}
