// Package templates holds the text that ciao's programs write for other programs: systemd units,
// configuration of daemons, scripts that build images. A user's own file of the same name replaces
// one, without a new build.
//
// Files lie in a folder for each part, and are named by their path here, such as
// "install/daemon.service". [Read] returns a file as it is; [Render] executes it as a
// text/template. Users' files come from the folder that $CIAO_TEMPLATES names, or else from
// /etc/ciao/templates for root and from ~/.config/ciao/templates for everybody else.
//
// docs/operate/templates.md says what each template sees.
package templates

import (
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"text/template"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

//go:embed */*
var embedded embed.FS

// Names lists the templates below a folder; "." has all of them.
func Names(folder string) []string {
	var names []string
	_ = fs.WalkDir(embedded, folder, func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			names = append(names, name)
		}
		return err // an embedded folder can always be read
	})
	return names
}

// Original returns the embedded text of a file.
func Original(name string) (string, error) {
	text, err := embedded.ReadFile(name)
	if err != nil {
		return "", fmt.Errorf("there is no template %q", name)
	}
	return string(text), nil
}

// Read returns the text of a file: the user's own, or else the embedded one.
func Read(name string) (string, error) {
	text, _, err := read(name)
	return text, err
}

// Source returns the path of the user's own copy of a template, or "" for the embedded text.
func Source(name string) (string, error) {
	_, source, err := read(name)
	if source == name {
		source = ""
	}
	return source, err
}

// read also returns what to call the file in an error.
func read(name string) (text, source string, err error) {
	original, err := Original(name)
	if err != nil {
		return "", "", err
	}
	text, source, err = own(name)
	if errors.Is(err, fs.ErrNotExist) {
		return original, name, nil
	}
	return text, source, err
}

// Render executes a file as a text/template with data. A field or key that data lacks is an error.
func Render(name string, data any) (string, error) {
	text, source, err := read(name)
	if err != nil {
		return "", err
	}
	parsed, err := template.New(source).Option("missingkey=error").Funcs(functions).Parse(text)
	if err != nil {
		return "", explain(err)
	}
	var out strings.Builder
	if err := parsed.Execute(&out, data); err != nil {
		return "", explain(err)
	}
	return out.String(), nil
}

// place is how text/template begins an error: with the file, the line and sometimes the column.
var place = lazyregexp.New(`^template: (.*?):(\d+)(?::\d+)?: (?:executing ".*?" at )?`)

// explain puts an error of text/template into the form of ours.
func explain(err error) error {
	return errors.New(place.ReplaceAllString(err.Error(), "$1, line $2: "))
}

// Variable is the environment variable that names the folder of the user's own templates.
const Variable = "CIAO_TEMPLATES"

// Folder is where the user's own templates are.
func Folder() string {
	if folder := os.Getenv(Variable); folder != "" {
		return folder
	}
	if os.Geteuid() == 0 {
		return "/etc/ciao/templates"
	}
	configuration, err := os.UserConfigDir()
	if err != nil { // neither $HOME nor $XDG_CONFIG_HOME is set
		return "/etc/ciao/templates"
	}
	return configuration + "/ciao/templates"
}
