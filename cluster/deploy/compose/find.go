package compose

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"

	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/internal/textfile"
)

// scope is a project, or one that it includes.
type scope struct {
	files []string // absolute, or -
	dir   string   // where its relative paths begin
	env   types.Mapping
}

// find selects the files, the directory and the variables, as docker compose does. It returns the
// variables even if it finds no file.
func (r *reader) find() (scope, error) {
	o := r.options
	s := scope{files: r.absolute(o.Files), env: types.NewMapping(o.Environ)}
	directory := func() string {
		if o.Directory != "" {
			return absolute(o.WorkingDir, o.Directory)
		}
		for _, file := range s.files {
			if file != "-" && !isStream(file) {
				return filepath.Dir(file)
			}
		}
		return o.WorkingDir
	}
	envFiles := o.EnvFiles
	if list := s.env["COMPOSE_ENV_FILES"]; len(envFiles) == 0 && list != "" {
		envFiles = strings.Split(list, ",")
	}
	disabled, _ := strconv.ParseBool(s.env["COMPOSE_DISABLE_ENV_FILE"])
	dotEnv := len(envFiles) == 0 && !disabled
	if s.dir = directory(); dotEnv {
		envFiles = r.defaultEnvFile(s.dir)
	}
	r.dotEnv = r.absolute(envFiles)
	s.env = r.withEnvFiles(s.env, r.dotEnv, place{})

	if list := s.env["COMPOSE_FILE"]; len(s.files) == 0 && list != "" {
		s.files = r.absolute(strings.Split(list, cmp.Or(s.env["COMPOSE_PATH_SEPARATOR"], string(filepath.ListSeparator))))
	}
	if len(s.files) == 0 {
		s.files = r.search(s.dir)
	}
	if len(s.files) == 0 {
		return s, ErrNoFile
	}
	if found := directory(); found != s.dir {
		if s.dir = found; dotEnv {
			r.dotEnv = append(r.defaultEnvFile(s.dir), r.dotEnv...)
			s.env = r.withEnvFiles(s.env, r.defaultEnvFile(s.dir), place{})
		}
	}
	return s, nil
}

// search returns the Compose file of the nearest directory that has one, and its override file.
func (r *reader) search(dir string) []string {
	first := func(names []string) (found []string) {
		for _, name := range names {
			path := filepath.Join(dir, name)
			if _, err := r.machine.Stat(path); err != nil {
				continue
			}
			if found == nil {
				found = []string{path}
			} else {
				r.noteAt(place{file: r.shown(path)}, "", "is not read, because "+filepath.Base(found[0])+" takes precedence")
			}
		}
		return found
	}
	for ; ; dir = filepath.Dir(dir) {
		if files := first(cli.DefaultFileNames); files != nil {
			return append(files, first(cli.DefaultOverrideFileNames)...)
		}
		if dir == filepath.Dir(dir) {
			return nil
		}
	}
}

// identify names the project.
func (r *reader) identify(s scope, documents []document) error {
	name := cmp.Or(r.options.Name, s.env["COMPOSE_PROJECT_NAME"])
	for _, d := range slices.Backward(documents) {
		if written := child(d.root, "name"); name == "" && written != nil {
			name = r.substitute(written.Value, s.env, d.place(written), key{"name"})
		}
	}
	implied := name == ""
	name = cmp.Or(name, filepath.Base(s.dir))
	r.named, r.identity = loader.NormalizeProjectName(name), Identity{Name: projectName(name), Directory: s.dir, Implied: implied, Machine: r.machine}
	return checkName(name)
}

func (r *reader) absolute(paths []string) (all []string) {
	for _, path := range paths {
		if path != "-" {
			path = absolute(r.options.WorkingDir, path)
		}
		all = append(all, path)
	}
	return all
}

func absolute(dir, path string) string {
	if filepath.IsAbs(path) {
		return filepath.Clean(path)
	}
	return filepath.Join(dir, path)
}

// isStream reports whether a path names a pipe from the shell, as in process substitution.
func isStream(path string) bool {
	return path == "/dev/stdin" || strings.HasPrefix(path, "/dev/fd/") || strings.HasPrefix(path, "/proc/self/fd/")
}

// text reads a text file in any encoding; from is the location that refers to it.
func (r *reader) text(path string, from place) (text string, at place, ok bool) {
	var data []byte
	var err error
	at = place{file: r.shown(path)}
	switch r.reads++; {
	case r.reads > maxReads || r.bytes > maxBytes:
		err = fmt.Errorf("the project reads more than %d files or %d MiB; split it", maxReads, maxBytes>>20)
	case r.options.stored[path] != nil:
		data = r.options.stored[path]
	case path == "-" && r.options.Stdin != nil:
		at.file = "standard input"
		data, err = config.ReadAll(at.file, r.options.Stdin)
	case isStream(path) && from == place{}:
		data, err = config.ReadFileOf(r.machine, path)
	default:
		data, err = r.readFile(path, config.MaxFile)
	}
	if r.bytes += len(data); err != nil {
		r.refuseAt(from, nil, "%s", err)
		return "", at, false
	}
	if machine.IsWithheld(data) {
		r.refuseAt(from, nil, "%s %s", at.file, withheldElsewhere)
		return "", at, false
	}
	r.recordText(path, data)
	text, err = textfile.Decode(data)
	if bad, found := errors.AsType[*textfile.Error](err); found {
		r.refuseAt(place{at.file, bad.Line, bad.Column}, nil, "%s", bad.Problem)
	}
	return text, at, err == nil
}

// recordText records a Compose file or an env file. A stream gets a name in the working directory.
func (r *reader) recordText(path string, data []byte) {
	recorded := path
	if path == "-" || isStream(path) {
		recorded = r.record.AddStream(r.workingDir, data)
	} else if path != "/dev/null" {
		r.record.AddText(path, data)
	}
	r.texts[recorded], r.recordedAs[path] = true, recorded
}

// readFile reads a regular file of at most limit bytes. It opens nothing else, because a pipe or a
// device could block.
func (r *report) readFile(path string, limit int64) ([]byte, error) {
	if path == "/dev/null" {
		return nil, nil
	}
	switch info, err := r.machine.Stat(path); {
	case err != nil:
		return nil, r.unreadable(path, err)
	case !info.Mode().IsRegular():
		return nil, fmt.Errorf("%s is not a regular file; name a file, and not a directory, pipe or device", r.shown(path))
	case info.Size() > limit:
		return nil, fmt.Errorf("%s has more than %d KiB; name a smaller file", r.shown(path), limit>>10)
	}
	data, err := config.ReadFileOf(r.machine, path)
	if err != nil {
		return nil, r.unreadable(path, err)
	}
	return data, nil
}

func (r *report) unreadable(path string, err error) error {
	if r.upload != nil {
		return err
	}
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s does not exist; create it, or correct the path", r.shown(path))
	}
	if cause, ok := errors.AsType[*fs.PathError](err); ok {
		err = cause.Err
	}
	return fmt.Errorf("%s cannot be read (%v); make it readable, or correct the path", r.shown(path), err)
}
