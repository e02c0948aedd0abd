package config

import (
	"errors"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster"
)

func TestEnvFile(t *testing.T) {
	for text, want := range map[string]map[string]string{
		"# note\n\n  A = b c  \nB=\nC==":     {"A": "b c", "B": "", "C": "="},
		"\ufeffexport A=1\r\nexport=2\r\n":   {"A": "1", "export": "2"},
		"\xff\xfeA\x00=\x00\xe9\x00\n\x00":   {"A": "é"},
		"A=1 # note\nB=a#b\nC=#c\nD= # no":   {"A": "1", "B": "a#b", "C": "#c", "D": ""},
		`A=" a # b " # "note"` + "\nB=''":    {"A": " a # b ", "B": ""},
		`A="{"k": 1}"` + "\nB=it's":          {"A": `{"k": 1}`, "B": "it's"},
		`A="$HOME ${B} $(id) \n"` + "\nB=$A": {"A": `$HOME ${B} $(id) \n`, "B": "$A"},
		"KEY='one\n# two\nQQ=='\nA=1\nA=2":   {"KEY": "one\n# two\nQQ==", "A": "2"},
	} {
		variables, err := ParseEnvFile("web.env", []byte(text))
		got := map[string]string{}
		for _, v := range variables {
			got[v.Name] = v.Value
		}
		if diff := cmp.Diff(want, got); err != nil || diff != "" {
			t.Errorf("%q: %v\n%s", text, err, diff)
		}
	}
}

func TestEnvFileErrorsNameTheLineButNoValue(t *testing.T) {
	for text, want := range map[string]string{
		"A=1\nhunter2":                "line 2: there is no =",
		"A='1\n2'\nB: hunter2=":       "line 3: the text before = is not",
		"A=\"hunter2\nB=\"x\"":        "line 1: the value of A begins with \"",
		"A=\"hunter2\nB=\"#x\"":       "line 1: the value of A",
		"\nA='hunter2'x":              "line 2: the value of A begins with '",
		"A=1\nB=hunter2\xe9 and more": "line 2, column 10",
	} {
		_, err := ParseEnvFile("web.env", []byte(text))
		if !errors.Is(err, cluster.ErrInvalid) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}
