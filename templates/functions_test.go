package templates

import (
	"os/exec"
	"testing"

	"go.yaml.in/yaml/v4"
)

// TestQuoting: a program that reads the file gets the value, or there is no file.
func TestQuoting(t *testing.T) {
	command := func(word string) (string, error) { return unitCommand([]string{word, "x"}) }
	for _, test := range []struct {
		name  string
		quote func(string) (string, error)
		value string
		want  string // empty where the format cannot hold the value
	}{
		{"unitText", unitText, `50% of "a" $b`, `50%% of "a" $b`},
		{"unitText", unitText, "日本 🦊", "日本 🦊"},
		{"unitText", unitText, "a\nExecStart=b", ""},
		{"unitText", unitText, `ends with \`, ""},
		{"unitText", unitText, " blank", ""},
		{"unitWord", unitWord, `a b%"$c"\`, `"a b%%\"$c\"\\"`},
		{"unitWord", unitWord, "ü", `"ü"`},
		{"unitWord", unitWord, "a\nb", ""},
		{"unitCommand", command, `a b%"$c"`, `"a b%%\"$$c\"" "x"`},
		{"unitCommand", command, "a\rb", ""},
		{"dnsmasq", dnsmasq, "/run/a-b.c", "/run/a-b.c"},
		{"dnsmasq", dnsmasq, `a b,"%$c"\ #ü`, `"a b,\"%$c\"\\ #ü"`},
		{"dnsmasq", dnsmasq, "a\nport=0", `"a\nport=0"`},
		{"dnsmasq", dnsmasq, "", `""`},
		{"dnsmasq", dnsmasq, "a\x00", ""},
		{"shell", shell, "a\x00", ""},
	} {
		got, err := test.quote(test.value)
		if got != test.want || (err != nil) != (test.want == "") {
			t.Errorf("%s %q: %q, %v; want %q", test.name, test.value, got, err, test.want)
		}
	}
}

// TestQuotingIsReadBack asks those who read the format.
func TestQuotingIsReadBack(t *testing.T) {
	for _, value := range []string{"", " a  b ", `"%s" 'c' \ \n`, "$HOME `id` $(id)", "a\nb: c # d\n", "日本 🦊\u0085\u2028\ufeff\x7f", "no", "1.10", "<&>", "- a", "{{x}}"} {
		word, err := shell(value)
		if err != nil {
			t.Fatal(err)
		}
		if out, err := exec.CommandContext(t.Context(), "sh", "-c", "printf %s "+word).Output(); err != nil || string(out) != value {
			t.Errorf("shell %q: %q, %v", value, out, err)
		}
		text, err := yamlValue([]string{value})
		if err != nil {
			t.Fatal(err)
		}
		var back struct{ Key []string }
		if err := yaml.Unmarshal([]byte("key: "+text+"\n"), &back); err != nil || len(back.Key) != 1 || back.Key[0] != value {
			t.Errorf("yaml %q: %s is %q, %v", value, text, back.Key, err)
		}
	}
}
