package client

import (
	"encoding/base64"
	"errors"
	"io"
	"os"
	"strings"
	"unicode"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/textfile"
)

const pemBegin = "-----BEGIN "

var (
	intactBegin = lazyregexp.New(`(?m)^-----BEGIN [A-Z0-9 ]+-----$`)
	escapedEnd  = lazyregexp.New(`\\+[rn]`)
	boundary    = lazyregexp.New(`-----(?:BEGIN|END) [A-Z0-9 ]+-----`)
	// The space tells a setting from an address such as ciao-controller:8889.
	settingName = lazyregexp.New(`ciao-(?:login|cluster|controllers?|tenant|tenant-id): `)
)

// pemSource is a certificate that is given either as a file or as text.
type pemSource struct {
	file, text string
	name       string // of the text, for errors
}

func (p pemSource) given() bool { return p.file != "" || p.text != "" }

func (p pemSource) or(other pemSource) pemSource {
	if p.given() {
		return p
	}
	return other
}

func (p pemSource) read() ([]byte, error) {
	if p.text != "" {
		return readPEM(strings.NewReader(p.text))
	}
	return readText(p.file)
}

// readText is readPEM for a file.
func readText(name string) ([]byte, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return readPEM(file)
}

// readPEM reads PEM that an editor, a mail program or the variables of a CI system have carried: in
// any Unicode encoding, in base64, indented or quoted, or with its line ends escaped or lost.
func readPEM(r io.Reader) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(r, maxLogin+1))
	if err != nil {
		return nil, err
	}
	if len(data) > maxLogin {
		return nil, errors.New("the file is too large for a certificate; use the file from `ciao create certificate`")
	}
	text := trimLines(data)
	if !strings.Contains(text, pemBegin) {
		compact := strings.Join(strings.Fields(strings.NewReplacer(`\r`, "", `\n`, "").Replace(text)), "")
		decoded, _ := base64.RawStdEncoding.DecodeString(strings.TrimRight(compact, "=")) // the PEM shows any damage
		if inner := trimLines(decoded); strings.Contains(inner, pemBegin) {
			text = inner
		}
	}
	if strings.Contains(text, pemBegin) && !intactBegin.MatchString(text) {
		text = escapedEnd.ReplaceAllString(text, "\n")
		text = boundary.ReplaceAllString(text, "\n$0\n")
		text = trimLines([]byte(settingName.ReplaceAllString(text, "\n$0")))
	}
	return []byte(text), nil
}

// trimLines decodes text, and removes enclosing quotes, indentation, mail quoting and empty lines.
func trimLines(data []byte) string {
	text, err := textfile.Decode(data)
	if err != nil {
		text = string(data) // what counts is ASCII, whatever surrounds it
	}
	text = strings.Trim(strings.TrimSpace(text), `"'`)
	var clean strings.Builder
	for line := range strings.Lines(strings.ReplaceAll(text, "\u00a0", " ")) {
		line = strings.TrimLeftFunc(line, func(r rune) bool { return r == '>' || unicode.IsSpace(r) })
		if line = strings.TrimSpace(line); line != "" {
			clean.WriteString(line + "\n")
		}
	}
	return clean.String()
}
