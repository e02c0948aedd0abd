package compose

import (
	"context"
	"errors"
	"io"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"github.com/compose-spec/compose-go/v2/paths"
	"github.com/sirupsen/logrus"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// This file keeps compose-go away from the process: from its log, its files and its home directory.

// library calls compose-go. A panic, which some malformed files cause, is returned as an error.
func library(call func() error) (err error) {
	unsetVariables.install.Do(func() {
		logrus.SetOutput(io.Discard)
		logrus.AddHook(&unsetVariables)
	})
	defer func() {
		if recover() != nil {
			err = errors.New("has a value of the wrong type")
		}
	}()
	return call()
}

// unsetVariables catches the warnings about unset variables, which compose-go only writes to
// logrus's global logger.
var unsetVariables catcher

type catcher struct {
	install sync.Once
	turn    sync.Mutex // held during a substitution, which alone causes these warnings
	names   []string
}

var unsetWarning = lazyregexp.New(`^The "(.*)" variable is not set`)

func (*catcher) Levels() []logrus.Level { return logrus.AllLevels }

func (c *catcher) Fire(entry *logrus.Entry) error {
	if found := unsetWarning.FindStringSubmatch(entry.Message); found != nil {
		c.names = append(c.names, found[1])
	}
	return nil
}

// substituting is library for a call that substitutes variables, and returns the unset ones. Such
// calls take turns in the whole process, so the caller must bound their work.
func substituting(call func() error) (unset []string, err error) {
	c := &unsetVariables
	c.turn.Lock()
	defer c.turn.Unlock()
	err = library(call)
	unset, c.names = c.names, nil
	return unset, err
}

// anyFile is the name of every file for compose-go, which logs names and remembers them for ever.
const anyFile = "the file"

// noFiles is a resource loader that refuses everything. Without it, compose-go would open the file
// of any extends that the reader has not resolved, such as that of a job.
type noFiles struct{}

func (noFiles) Accept(string) bool { return true }
func (noFiles) Dir(string) string  { return "" }
func (noFiles) Load(context.Context, string) (string, error) {
	return "", errors.New("only a service can extend another file")
}

// resolvePaths makes the paths of a model absolute. compose-go knows which values are paths, but it
// would take ~ for the home of this process, and follow the links in the paths of develop. Those
// values are hidden from it.
func resolvePaths(model map[string]any, dir, home string) error {
	for name := range section(model, "services") {
		if service := section(section(model, "services"), name); service["develop"] != nil {
			resolveWatchPaths(section(service, "develop"), dir, home)
			defer func(develop any) { service["develop"] = develop }(service["develop"])
			delete(service, "develop")
		}
	}
	hidden := map[string]string{}
	replaceTexts(model, func(text string) string {
		if !strings.HasPrefix(text, "~") {
			return text
		}
		standIn := "\x00" + strconv.Itoa(len(hidden))
		hidden[standIn] = text
		return standIn
	})
	err := paths.ResolveRelativePaths(model, dir, nil)
	replaceTexts(model, func(text string) string {
		switch written, found := hidden[filepath.Base(text)]; {
		case !found:
			return text
		case text == filepath.Base(text): // it is not a path
			return written
		default:
			return absolute(dir, expandHome(written, home))
		}
	})
	return err
}

// expandHome replaces a leading ~, as Docker Compose does.
func expandHome(path, home string) string {
	if rest, found := strings.CutPrefix(path, "~"); found && home != "" {
		return filepath.Join(home, rest)
	}
	return path
}

// replaceTexts edits the strings of a model in place.
func replaceTexts(model any, replace func(string) string) any {
	switch value := model.(type) {
	case string:
		return replace(value)
	case map[string]any:
		for name, item := range value {
			value[name] = replaceTexts(item, replace)
		}
	case []any:
		for n, item := range value {
			value[n] = replaceTexts(item, replace)
		}
	}
	return model
}
