package source

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/internal/textfile"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// refusing are the classes of errors that the user can settle.
var refusing = []error{
	cluster.ErrInvalid, cluster.ErrTooLarge, cluster.ErrNotFound, cluster.ErrExists,
	cluster.ErrConflict, cluster.ErrPermission, cluster.ErrOverQuota, cluster.ErrNoCapacity,
}

// refusalsOf splits an error into its refusals. It returns nil if the error is not about the
// source.
func refusalsOf(err error) (all []Remark) {
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return nil
	}
	if unchanged, ok := errors.AsType[*deploy.UnchangedError](err); ok {
		err = unchanged.Err
	}
	if problems, ok := errors.AsType[compose.Refusal](err); ok {
		for _, p := range problems {
			file, line := config.SplitPlace(p.Place)
			all = append(all, Remark{File: file, Line: line, Text: compose.Problem{Key: p.Key, Text: p.Text}.String(), Missing: p.Missing}.asWritten())
		}
		return all
	}
	if !slices.ContainsFunc(refusing, func(class error) bool { return errors.Is(err, class) }) {
		return nil
	}
	several, ok := errors.AsType[config.Errors](err)
	if !ok {
		several = config.Errors{err}
	}
	for _, one := range several {
		all = append(all, placed(one)...)
	}
	return all
}

// placed returns the refusals of an error about at most one file.
func placed(err error) (all []Remark) {
	var r Remark
	if at, ok := errors.AsType[*config.PlacedError](err); ok {
		r.File, r.Line, err = at.File, at.Line, at.Err
	}
	if problems, ok := errors.AsType[yamlfile.Problems](err); ok {
		for _, p := range problems {
			all = append(all, Remark{File: r.File, Line: p.Line, Text: strings.TrimPrefix(p.String(), p.Place.String()+": ")})
		}
		return all
	}
	if r.Text = yamlfile.Clip(err.Error()); r.Line == 0 {
		if bad, ok := errors.AsType[*textfile.Error](err); ok {
			r.Line, r.Text = bad.Line, bad.Problem
		}
	}
	for _, class := range refusing {
		r.Text = strings.TrimPrefix(r.Text, class.Error()+": ")
	}
	if missing, ok := errors.AsType[*machine.MissingError](err); ok {
		r.Missing = missing.Name
	}
	return []Remark{r.asWritten()}
}

// String returns the text after its file and line, if it has them.
func (r Remark) String() string {
	switch {
	case r.File == "":
		return r.Text
	case r.Line == 0:
		return r.File + ": " + r.Text
	}
	return fmt.Sprintf("%s:%d: %s", r.File, r.Line, r.Text)
}

// MissingName returns Missing without the server's upload directory, as the user wrote it.
func (r Remark) MissingName() string {
	if beside, found := strings.CutPrefix(r.Missing, uploadRoot); found {
		return "../" + beside
	}
	return r.Missing
}

// asWritten replaces the missing file's internal path in the message with MissingName.
func (r Remark) asWritten() Remark {
	r.Text = strings.Replace(r.Text, r.Missing, r.MissingName(), 1)
	return r
}

// noteOf returns the note that an event carries, if any.
func noteOf(event deploy.Event) (Remark, bool) {
	switch e := event.(type) {
	case deploy.Note:
		file, line := config.SplitPlace(e.Place)
		return Remark{File: file, Line: line, Text: strings.TrimPrefix(e.Text, e.Place+": ")}, true
	}
	return Remark{}, false
}

// noteWriter passes each line that package supply prints to an observer.
type noteWriter struct{ observer deploy.Observer }

func (w noteWriter) Write(line []byte) (int, error) {
	w.observer.Send(deploy.Note{Text: strings.TrimPrefix(strings.TrimSpace(string(line)), "note: ")})
	return len(line), nil
}
