package agent

import (
	"cmp"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/textfile"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

//go:embed *.yaml
var builtIn embed.FS

var validName = lazyregexp.New(`^[a-z0-9][a-z0-9_-]*$`)

// Names returns the sorted names of the built-in agents and of the user's agents in dir.
func Names(dir string) (names []string) {
	for _, files := range []fs.FS{builtIn, os.DirFS(dir)} {
		entries, _ := fs.ReadDir(files, ".") // most users have no such directory
		for _, entry := range entries {
			if name, ok := strings.CutSuffix(entry.Name(), ".yaml"); ok && validName.MatchString(name) {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Load reads and checks dir/NAME.yaml or, if that file does not exist, the built-in agent.
func Load(dir, name string) (*Agent, error) {
	path := filepath.Join(dir, name+".yaml")
	if !validName.MatchString(name) {
		return nil, notFound(dir, name, filepath.Join(dir, "NAME.yaml")+", with a lowercase name")
	}
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		if other := filepath.Join(dir, name+".yml"); exists(other) {
			return nil, invalid("%s: rename it to %s.yaml", other, name)
		} else if exists(path) {
			return nil, invalid("%s is a broken symbolic link; repair or remove it", path)
		} else if data, err = builtIn.ReadFile(name + ".yaml"); err != nil {
			return nil, notFound(dir, name, path)
		}
	}
	var s spec
	if err == nil {
		err = s.decode(data)
	}
	if err != nil {
		return nil, invalid("%s: %v", path, err)
	}
	return &Agent{Name: name, Title: cmp.Or(s.Title, name), Package: s.Package, spec: s}, nil
}

func (s *spec) decode(data []byte) error {
	text, err := textfile.Decode(data)
	if err != nil {
		return err
	}
	documents, err := yamlfile.Parse(text)
	switch {
	case err != nil:
		return err
	case len(documents) == 0:
		return errors.New("the file is empty; write at least command and prompt, or remove the file")
	case len(documents) > 1:
		return fmt.Errorf("%s: the file must have one document; remove the ---", documents[1].Place())
	}
	places, err := documents[0].Decode(s)
	if err != nil {
		return err
	}
	var problems yamlfile.Problems
	s.check(func(path string, cause any) {
		at, _ := places.Of(path)
		problems = append(problems, yamlfile.Problem{Place: at, Path: path, Text: fmt.Sprint(cause)})
	})
	if len(problems) > 0 {
		return problems
	}
	return nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func notFound(dir, name, file string) error {
	return &ccloudvm.Error{Class: ccloudvm.ErrNotFound,
		Text: fmt.Sprintf("there is no agent %q; choose one of %s, or describe your own in %s", name, strings.Join(Names(dir), ", "), file)}
}

func invalid(format string, args ...any) error {
	return &ccloudvm.Error{Class: ccloudvm.ErrInvalid, Text: fmt.Sprintf(format, args...)}
}
