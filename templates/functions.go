package templates

import (
	"encoding/json"
	"fmt"
	"strings"
	"text/template"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// functions write a value so that the program which reads the file sees the value as it is. They
// refuse what its format cannot hold.
var functions = template.FuncMap{
	"shell":       shell,
	"yaml":        yamlValue,
	"dnsmasq":     dnsmasq,
	"unitText":    unitText,
	"unitWord":    unitWord,
	"unitCommand": unitCommand,
}

// shell is one word for a POSIX shell.
func shell(value string) (string, error) {
	if plain.MatchString(value) {
		return value, nil
	}
	if strings.Contains(value, "\x00") {
		return "", fmt.Errorf("a shell cannot have %q as a word", value)
	}
	return "'" + strings.ReplaceAll(value, "'", `'\''`) + "'", nil
}

// yamlValue is a value in the form that JSON and YAML share, so that no version of YAML takes the
// text "no" for a truth value or "1.10" for a number.
func yamlValue(value any) (string, error) {
	var text strings.Builder
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(value); err != nil {
		return "", err
	}
	return unreadable.ReplaceAllStringFunc(strings.TrimSuffix(text.String(), "\n"), func(character string) string {
		return fmt.Sprintf(`\u%04x`, []rune(character)[0])
	}), nil
}

// unreadable are characters that JSON allows in a string and YAML does not, or takes for the end of
// a line (YAML 1.1, "Characters").
var unreadable = lazyregexp.New("[\x7f-\u009f\ufeff\ufffe\uffff]")

// plain are the values that a shell and dnsmasq take as they are.
var plain = lazyregexp.New(`^[A-Za-z0-9_./:-]+$`)

// dnsmasq is a value in dnsmasq's configuration, or a part of one between commas.
func dnsmasq(value string) (string, error) {
	switch {
	case plain.MatchString(value):
		return value, nil
	case strings.Contains(value, "\x00"):
		return "", fmt.Errorf("dnsmasq's configuration cannot hold %q", value)
	}
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`, "\r", `\r`).Replace(value) + `"`, nil
}

// unitText is the rest of a line in a unit, unquoted (systemd.syntax(7); systemd.unit(5),
// "Specifiers").
func unitText(value string) (string, error) {
	if strings.ContainsAny(value, "\n\r\x00") || strings.HasSuffix(value, `\`) || strings.TrimSpace(value) != value {
		return "", fmt.Errorf("a line of a systemd unit cannot hold %q", value)
	}
	return strings.ReplaceAll(value, "%", "%%"), nil
}

// unitWord is one word in a unit (systemd.syntax(7), "Quoting").
func unitWord(value string) (string, error) {
	if strings.ContainsAny(value, "\n\r\x00") {
		return "", fmt.Errorf("a word of a systemd unit cannot hold %q", value)
	}
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "%", "%%").Replace(value) + `"`, nil
}

// unitCommand is a command line in a unit, in which systemd replaces no variable
// (systemd.service(5), "Command Lines").
func unitCommand(words []string) (string, error) {
	quoted := make([]string, len(words))
	for i, word := range words {
		text, err := unitWord(word)
		if err != nil {
			return "", err
		}
		quoted[i] = strings.ReplaceAll(text, "$", "$$")
	}
	return strings.Join(quoted, " "), nil
}
