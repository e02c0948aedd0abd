package draft

import (
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// Bounds on reading a form. What exceeds its [Limits] is read and discarded, because a browser
// whose request is cut off shows a network error instead of the response.
const (
	readTime     = 3 * time.Minute
	maxBodyBytes = 256 << 20
	maxParts     = 50_000
	maxPartName  = 2048 // bytes of a field's name and its file's name
)

// Limits bound what is kept of a form.
type Limits struct {
	Fields, FieldBytes int
	Files, FileBytes   int
}

// Form is a submitted form.
type Form struct {
	Values  url.Values // line breaks are \n
	Uploads []Upload
	// Excess is the name of the first file beyond the limits. If it is set, there are no Uploads.
	Excess string
}

// Upload is a file of a form.
type Upload struct {
	Field string
	Name  string // for a chosen folder, its name and the path in it
	Data  []byte
}

// IsMultipart reports whether [ReadForm] can read a request.
func IsMultipart(r *http.Request) bool {
	return strings.HasPrefix(r.Header.Get("Content-Type"), "multipart/")
}

// ReadForm reads a multipart form into memory. Its errors are for the user, and come with the
// fields that it has read by then.
func ReadForm(r *http.Request, limits Limits) (Form, error) {
	form := Form{Values: url.Values{}}
	_, parameters, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	body := &timedReader{http.MaxBytesReader(nil, r.Body, maxBodyBytes), time.Now().Add(readTime)}
	parts := multipart.NewReader(body, parameters["boundary"])
	for range maxParts {
		part, err := parts.NextRawPart()
		if err == io.EOF {
			return form, nil
		}
		if err == nil {
			err = form.add(part, &limits)
		}
		if err != nil {
			return Form{Values: form.Values}, readError(err)
		}
	}
	return Form{Values: form.Values}, errTooLarge
}

var errTooLarge = fmt.Errorf("%w: the form is too large, so nothing was done; send fewer or smaller files, or use the command line", cluster.ErrTooLarge)

func readError(err error) error {
	switch _, large := errors.AsType[*http.MaxBytesError](err); {
	case large, err == errTooLarge:
		return errTooLarge
	case errors.Is(err, os.ErrDeadlineExceeded):
		return fmt.Errorf("%w: the form arrived too slowly, so nothing was done; check the connection and send it again", cluster.ErrInvalid)
	}
	return fmt.Errorf("%w: the form arrived incomplete, so nothing was done; send it again", cluster.ErrInvalid)
}

// nameEscapes are those that browsers apply to the names of files.
var nameEscapes = strings.NewReplacer("%22", `"`, "%0A", "\n", "%0D", "\r")

// add reads a part, and subtracts it from what is left of the limits.
func (f *Form) add(part *multipart.Part, left *Limits) error {
	// Part.FileName would drop the directories.
	_, names, _ := mime.ParseMediaType(part.Header.Get("Content-Disposition"))
	field := names["name"]
	name, isFile := names["filename"]
	name = nameEscapes.Replace(name)
	switch {
	case len(field)+len(name) > maxPartName:
		return errTooLarge
	case !isFile:
		value, err := io.ReadAll(io.LimitReader(part, int64(left.FieldBytes)+1))
		if left.Fields, left.FieldBytes = left.Fields-1, left.FieldBytes-len(field)-len(value); left.Fields < 0 || left.FieldBytes < 0 {
			return errTooLarge
		}
		if err == nil {
			f.Values.Add(field, strings.ReplaceAll(string(value), "\r\n", "\n"))
		}
		return err
	case name == "", f.Excess != "", strings.Contains(name, "/.git/"): // an empty name: no file was chosen
		return nil
	}
	data, err := io.ReadAll(io.LimitReader(part, int64(left.FileBytes)+1))
	f.Uploads = append(f.Uploads, Upload{field, name, data})
	if left.Files, left.FileBytes = left.Files-1, left.FileBytes-len(data); left.Files < 0 || left.FileBytes < 0 {
		f.Uploads, f.Excess = nil, name
	}
	return err
}

// timedReader bounds the whole body. The server bounds each read (httplimit.SlowWriters).
type timedReader struct {
	io.Reader
	deadline time.Time
}

func (t *timedReader) Read(data []byte) (int, error) {
	if time.Now().After(t.deadline) {
		return 0, os.ErrDeadlineExceeded
	}
	n, err := t.Reader.Read(data)
	if err == io.EOF { // package multipart would take an end within a part's header for the form's end
		err = io.ErrUnexpectedEOF
	}
	return n, err
}
