package config

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path/filepath"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// maxEnvFiles bounds the env files of a workload.
const maxEnvFiles = 32

// workloadFileItem is an item of a workload's files. It has content, or the name of a file with it.
type workloadFileItem struct {
	// a file to read, relative to the workload's file; it may be binary; required without `content`
	Source string `yaml:"source"`
	// the text itself, instead of `source`
	Content string `yaml:"content" null:"text"`
	// `content` is in base64, and is decoded first
	Base64 bool `yaml:"base64"`
	// absolute path in the instance; not in `/proc`, `/sys`, `/dev` or `/run/secrets`; required
	Target string `yaml:"target"`
	// permissions in octal; 0644 by default
	Mode string `yaml:"mode"`
}

// sideFiles reads the files that a workload file refers to. The zero value reads nothing: it stands
// for text from a stream.
type sideFiles struct {
	machine machine.Machine
	dir     string // of the workload file
	record  *machine.Record
}

// beside returns the side files of a file that was opened by name. A name for a stream, such as
// /dev/stdin or that of a process substitution, has none.
func beside(m machine.Machine, name string, record *machine.Record) sideFiles {
	directory, err := m.Abs(filepath.Dir(name))
	if err != nil || directory == "/dev" || directory == "/dev/fd" || strings.HasPrefix(directory, "/proc/") {
		return sideFiles{}
	}
	if info, err := m.Stat(name); err != nil || !info.Mode().IsRegular() {
		return sideFiles{}
	}
	return sideFiles{m, filepath.Dir(name), record}
}

// absolute returns the path under which a file is recorded.
func (s sideFiles) absolute(path string) string {
	path, _ = s.machine.Abs(path) // it has worked in beside
	return path
}

// read returns a regular file of at most limit bytes, and its path for messages. The error is a
// sentence for the key that names the file; instead is what to write in a stream.
func (s sideFiles) read(name string, limit int64, instead string) (path string, data []byte, err error) {
	switch path = filepath.FromSlash(name); {
	case s.machine == nil:
		return "", nil, fmt.Errorf("only a file on disk can refer to other files; give that file's path to `ciao`, or use %s", instead)
	case name == "":
		return "", nil, errors.New("is empty; name a file")
	case !filepath.IsAbs(path):
		path = filepath.Join(s.dir, path)
	}
	switch data, err = s.readRegular(path, limit+1); {
	case errors.Is(err, fs.ErrNotExist) && !machine.IsUpload(s.machine):
		err = fmt.Errorf("there is no file %s; a relative path begins at the directory of this file", path)
	case int64(len(data)) > limit:
		err = fmt.Errorf("%s has more than %d KiB; put large files into the image or a volume", path, limit>>10)
	}
	return path, data, err
}

// readRegular does not open anything else, because a pipe or a device could block.
func (s sideFiles) readRegular(path string, limit int64) ([]byte, error) {
	if info, err := s.machine.Stat(path); err == nil && !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file; name each file by itself", path)
	}
	file, err := s.machine.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return io.ReadAll(io.LimitReader(file, limit))
}

// addEnvFiles merges env files into the environment. Later files override earlier ones, and the
// workload's own variables override all.
func (w *Workload) addEnvFiles(names []string, from sideFiles) {
	if len(names) > maxEnvFiles {
		w.problems.Add("env_file", "must be at most %d files", maxEnvFiles)
		return
	}
	merged := map[string]string{}
	for n, name := range names {
		at := fmt.Sprintf("env_file[%d]", n)
		path, data, err := from.read(name, MaxFile, "environment")
		if err != nil {
			w.problems.Add(at, "%s", err)
			continue
		}
		from.record.AddText(from.absolute(path), data)
		variables, problems := parseEnvFile(data)
		for _, v := range variables {
			if len(problems) > yamlfile.MaxProblems || len(merged) > cluster.MaxVariables {
				break // it is refused in any case
			}
			if _, overridden := w.Spec.Environment[v.Name]; overridden {
				continue
			}
			// Check it here, where its line is known.
			_, err := cluster.WorkloadSpec{Kind: w.Spec.Kind}.WithEnvironment(map[string]string{v.Name: v.Value})
			if found, bad := errors.AsType[cluster.Problems](err); bad {
				problems = append(problems, fmt.Sprintf("line %d: %s: %s", v.Line, v.Name, found[0].Problem))
				continue
			}
			merged[v.Name] = v.Value
		}
		for _, problem := range problems {
			w.problems.Add(at, "%s: %s", path, problem)
		}
	}
	if len(merged) > 0 {
		maps.Copy(merged, w.Spec.Environment)
		w.Spec.Environment = merged
	}
}

// addFiles reads the workload's files; written reports whether the file has a key.
func (w *Workload) addFiles(items []workloadFileItem, from sideFiles, written func(path string) bool) {
	if len(items) > cluster.MaxFiles {
		w.problems.Add("files", "must be at most %d", cluster.MaxFiles)
		return
	}
	for n, item := range items {
		at := fmt.Sprintf("files[%d]", n)
		file := cluster.File{Target: item.Target, Content: item.Content, Base64: item.Base64, Mode: item.Mode}
		switch hasSource, hasContent := written(at+".source"), written(at+".content"); {
		case hasSource && (hasContent || item.Base64):
			w.problems.Add(at+".source", "excludes content and base64; remove either")
		case hasSource:
			path, data, err := from.read(item.Source, cluster.MaxFileBytes, "content")
			if w.problems.AddIf(err != nil, at+".source", "%s", err); err == nil {
				file.SetBytes(data)
				from.record.Add(from.absolute(path), data, 0)
			}
		case !hasContent && !written("created"): // `ciao show workload` omits empty content
			w.problems.Add(at, `needs source or content; write content: "" for an empty file`)
		}
		w.Spec.Files = append(w.Spec.Files, file)
	}
}
