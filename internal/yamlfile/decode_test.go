package yamlfile

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// recipe has every type of field that files have.
type recipe struct {
	Name        string            `yaml:"name" null:"text"`
	Image       string            `yaml:"image"`
	Command     []string          `yaml:"command"`
	Environment map[string]string `yaml:"environment"`
	Limits      limits            `yaml:"limits"`
	Ports       []port            `yaml:"ports"`
	ReadOnly    bool              `yaml:"read_only"`
	Created     Ignored           `yaml:"created"`
}

type limits struct {
	CPUs      float64 `yaml:"cpus"`
	MemoryMiB int64   `yaml:"memory_mib"`
	DiskGiB   int     `json:"disk_gib,omitempty"`
	Grace     grace   `yaml:"grace"`
}

type port struct {
	Port int `yaml:"port" want:"a number from 1 to 65535"`
}

type grace time.Duration

func (g *grace) UnmarshalText(text []byte) error {
	value, err := time.ParseDuration(string(text))
	*g = grace(value)
	return err
}

func decode(text string) (r recipe, places Places, err error) {
	documents, err := Parse(text)
	if err != nil || len(documents) == 0 {
		return recipe{}, nil, err
	}
	places, err = documents[0].Decode(&r)
	return r, places, err
}

// TestTextStaysText checks that text that looks like a number, a date or a boolean stays text in
// text fields.
func TestTextStaysText(t *testing.T) {
	for _, text := range []string{
		"022", "1.10", "0668", "null", "~", "+49123", "True", "3.0", "yes", "off", "0x10", "0o17", "1e3", "1_000", ".5", "2024-01-02", "12:30:45",
		"2001-12-14t21:59:43.10-05:00", ".inf", ".NaN", "=", "<<", "1,5", "a\tb", "a#b", "http://a:1/b?c=d", "C:\\new", "it's", "日本", "a\u2028b", "x\u00a0y",
	} {
		r, _, err := decode(fmt.Sprintf("name: %s\ncommand: [x, %[1]q]\nenvironment:\n  A: %[1]s\n  B: '%[2]s'\n", text, strings.ReplaceAll(text, "'", "''")))
		if err != nil {
			t.Errorf("%q: %v", text, err)
			continue
		}
		if diff := cmp.Diff([]string{text, text, text, text}, []string{r.Name, r.Command[1], r.Environment["A"], r.Environment["B"]}); diff != "" {
			t.Errorf("%q (-want +got): %s", text, diff)
		}
	}
}

// TestJSON checks that JSON is accepted as YAML, even if a program wrote all of it with escapes.
func TestJSON(t *testing.T) {
	r, _, err := decode(`{"name": "Z\u00fcrich \ud83e\uDD8A \\ud83e\\udd8a \/", "limits": {"cpus": 1.0, "memory_mib": 64.0}}`)
	if r.Name != `Zürich 🦊 \ud83e\udd8a /` || r.Limits.CPUs != 1 || r.Limits.MemoryMiB != 64 || err != nil {
		t.Errorf("%+v, %v", r, err)
	}
}

func TestKeysOfTheUserAreText(t *testing.T) {
	r, _, err := decode("environment: {1: a, true: b, null: c, 1.10: d, 0x1: e, no: f, ~: g, '<<': h}\n")
	if keys := slices.Sorted(maps.Keys(r.Environment)); err != nil || !slices.Equal(keys, []string{"0x1", "1", "1.10", "<<", "no", "null", "true", "~"}) {
		t.Errorf("keys are %q, %v", keys, err)
	}
}

func TestNumbers(t *testing.T) {
	for text, want := range map[string]int64{
		"64": 64, "'64'": 64, "64.0": 64, "1e3": 1000, "1_000": 1000, "0x40": 64, "0o100": 64, "+64": 64, "-1": -1, "0": 0, "!!int 7": 7, "~": 0, "": 0,
	} {
		if r, _, err := decode("limits: {memory_mib: " + text + "}\n"); err != nil || r.Limits.MemoryMiB != want {
			t.Errorf("%s is read as %d, %v", text, r.Limits.MemoryMiB, err)
		}
	}
	for text, want := range map[string]float64{"0.5": .5, ".5": .5, "2": 2, "1e-1": .1, "'1.5'": 1.5} {
		if r, _, err := decode("limits: {cpus: " + text + "}\n"); err != nil || r.Limits.CPUs != want {
			t.Errorf("%s is read as %g, %v", text, r.Limits.CPUs, err)
		}
	}
}

func TestProblems(t *testing.T) {
	for _, test := range []struct{ name, text, want string }{
		{"a decimal comma in braces", "limits: {cpus: 0,5, memory_mib: 64}\n", "line 1, column 16: limits.cpus: 0,5: write 0.5"},
		{"a decimal comma", "limits:\n  cpus: 1,25\n", "line 2, column 9: limits.cpus: 1,25: write 1.25"},
		{"a decimal comma in a duration", "limits: {grace: '1,5s'}\n", "limits.grace: 1,5s: write 1.5s"},
		{"a duration with a comma in braces", "limits: {grace: 1,5s}\n", "limits.grace: 1,5s: write 1.5s"},
		{"groups of digits in braces", "limits: {memory_mib: 1,048,576, cpus: 1}\n", "1,048,576: write 1048576"},
		{"a decimal comma in a whole number", "limits: {memory_mib: 64,5}\n", `must be a whole number, and is "64,5"`},
		{"a comma in text in braces", "environment: {A: 1,5}\n", "environment.A: 1,5: a comma ends a value in braces; put quotes"},
		{"a fraction", "limits: {memory_mib: 64.9}\n", `line 1, column 22: limits.memory_mib: must be a whole number, and is "64.9"`},
		{"a leading zero", "ports: [{port: 0100}]\n", "ports[0].port: 0100: write 100"},
		{"digits in groups", "limits: {memory_mib: '1,024'}\n", "1,024: write 1024"},
		{"digits in groups of a point", "limits: {memory_mib: 1.024}\n", "1.024: write 1024"},
		{"an amount with its unit", "limits: {memory_mib: 2GiB}\n", "2GiB: write 2048, the number of MiB"},
		{"an amount in the next unit", "limits: {disk_gib: 2T}\n", "2T: write 2048, the number of GiB"},
		{"a number beyond all", "limits: {memory_mib: 99999999999999999999}\n", "is too large"},
		{"infinity", "limits: {cpus: .inf}\n", "must be a number, such as 2 or 0.5, and is"},
		{"the wanted value is named", "ports:\n- port: http\n", `line 2, column 9: ports[0].port: must be a number from 1 to 65535, and is "http"`},
		{"text for a truth value", "read_only: 1\n", `read_only: must be true or false, and is "1"`},
		{"text for a list", "command: ls -l\n", `command: must be a list, such as [a, b], and is "ls -l"`},
		{"a mapping for text", "image: {{.Image}}\n", "image: must be text, and is a mapping"},
		{"a list for a mapping", "environment:\n- A=b\n", "line 2, column 1: environment: must be a mapping"},
		{"a key twice", "image: a\nname: b\nimage: c\n", "line 3, column 1: image: is given twice; first in line 1"},
		{"a key that is no text", "environment: {[a]: b}\n", "a key must be text, and here is a list"},
		{"misspelt", "imgae: a\n", `"imgae" is not a key of this file; did you mean image?`},
		{"spelt another way", "readOnly: true\n", `"readOnly" is not a key of this file: write read_only`},
		{"of the mapping above", "limits:\n  image: a\n", `line 2, column 3: "image" is not a key of limits: image belongs to the top of the file`},
		{"of another mapping", "memory-mib: 5\n", "memory_mib belongs into limits"},
		{"of no mapping", "zzz: 5\n", "which has name, image, command, environment, limits, ports, read_only"},
		{"an unknown tag", "image: !Ref a\n", "the tag !Ref is not supported"},
		{"a merge of text", "limits: {<<: a}\n", "<< merges a mapping"},
		{"no mapping at all", "- a\n", "must be a mapping of name, image"},
		{"a no-break space", "limits:\n  cpus: 1\n\u00a0\u00a0memory_mib: 5\n", "line 3, column 1: the key"},
		{"a no-break space behind a colon", "name:\u00a0a\nimage: b\n", "line 1, column 6: the blank here is a no-break space (U+00A0)"},
		{"a comment in JSON", "[\n\t// db\n\t{\"a\": 1}\n]", "line 2, column 2: JSON has no comments: remove this one"},
		{"a comment after JSON", "[\n\t{\"a\": \"b //\"}, // db\n\t{\"c\": 1}\n]", "line 2, column 17: JSON has no comments: remove this one"},
		{"a tab", "limits:\n\tcpus: 1\n", "line 2, column 1: YAML does not allow tabs for indentation: use spaces"},
		{"the same in a file of one line", "name:\u00a0a\n", "line 1, column 6: the blank here is a no-break space (U+00A0)"},
		{"Markdown", "```yaml\nname: a\n```\n", "line 1, column 1: the line ``` belongs to Markdown"},
		{"the end of Markdown", "name: a\n```\n", "line 2, column 1: the line ``` belongs to Markdown"},
		{"merge conflict", "<<<<<<< HEAD\nname: a\n=======\nname: b\n", "this is an unresolved merge conflict"},
		{"a comment of JavaScript", "{\n  // the shop\n  \"name\": \"a\"\n}\n", "line 2, column 3: a comment begins with # in YAML"},
		{"a comment of JavaScript at the top", "// the shop\n{\n  \"name\": \"a\"\n}\n", "line 1, column 1: a comment begins with # in YAML"},
		{"no space behind a colon", "name:a\nimage: b\n", "line 1, column 5: a key needs a colon and a space after it"},
		{"quotes that stay open", "name: \"a\nimage: b\n", "the quotes opened in line 1 are not closed"},
		{"a list that stays open", "command: [a\nname: b\n", "the list opened in line 1 lacks"},
		{"an alias of nothing", "name: *x\n", "unknown anchor 'x'"},
		{"a control character", "name: a\x1b[0m\n", `line 1, column 8: a control character; between double quotes it is written as \x1b`},
	} {
		_, _, err := decode(test.text)
		if err == nil || !strings.Contains(err.Error(), test.want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: %v\nwant %s", test.name, err, test.want)
		}
	}
}

func TestAllProblemsAtOnce(t *testing.T) {
	_, _, err := decode("imgae: a\nread_only: perhaps\nlimits: {memory_mib: 1.5, cpus: 0,5}\nports: [{port: x}, {prot: 1}]\n")
	var problems Problems
	if !errors.As(err, &problems) || len(problems) != 6 {
		t.Fatalf("%d problems: %v", len(problems), err)
	}
	if !slices.IsSortedFunc(problems, func(a, b Problem) int { return a.Line - b.Line }) {
		t.Errorf("not in the order of the lines: %v", problems)
	}
}

func TestMergeKeys(t *testing.T) {
	r, places, err := decode(`x-base: &base {A: base, B: base}
x-more: &more
  B: more
  C: more
environment:
  A: own
  <<: [*base, *more]
limits:
  <<: {cpus: 1, memory_mib: 5}
  cpus: 2
`)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(map[string]string{"A": "own", "B": "base", "C": "more"}, r.Environment); diff != "" {
		t.Error("(-want +got):", diff)
	}
	if r.Limits.CPUs != 2 || r.Limits.MemoryMiB != 5 {
		t.Errorf("limits are %+v", r.Limits)
	}
	if at, _ := places.Of("environment.C"); at != (Place{4, 6}) {
		t.Errorf("C was written at %s", at)
	}
	if at, _ := places.Of("limits.grace"); at != (Place{9, 3}) {
		t.Errorf("what is missing in limits is told at %s", at)
	}
}

// TestAliasBombs checks that a small file whose aliases expand to a huge one is refused before it
// is expanded.
func TestAliasBombs(t *testing.T) {
	laughs := "x-0: &a0 [ha, ha, ha, ha, ha, ha, ha, ha, ha]\n"
	for i := range 9 {
		laughs += fmt.Sprintf("x-%d: &a%[1]d [*a%d%s]\n", i+1, i, strings.Repeat(fmt.Sprintf(", *a%d", i), 8))
	}
	for name, text := range map[string]string{
		"brackets": strings.Repeat("[", 1<<20), "dashes": strings.Repeat("- ", 1<<19), "braces": strings.Repeat("{a: ", 1<<18),
		"aliases": laughs, "itself": "command: &a [*a]\n", "text": "x: &a " + strings.Repeat("a", 1<<16) + "\ncommand: [*a" + strings.Repeat(", *a", 1000) + "]\n",
	} {
		if _, _, err := decode(text); err == nil || len(err.Error()) > 500 {
			t.Errorf("%s: %.1000v", name, err)
		}
	}
}

func TestDocuments(t *testing.T) {
	documents, err := Parse("%YAML 1.2\n---\nname: a\n---\n# nothing\n---\nname: b\n...\n")
	if err != nil || len(documents) != 2 || documents[1].Text("name") != "b" || documents[1].Place() != (Place{7, 1}) {
		t.Errorf("documents are %v, %v", documents, err)
	}
}

// FuzzDecode: no text makes the decoder fail in another way than with a place, and the text that it
// reads is text of the file or written with escapes, tags or line breaks there.
func FuzzDecode(f *testing.F) {
	for _, seed := range []string{
		"name: a\nlimits: {cpus: 0,5, memory_mib: 64}\n", "x-a: &a {A: b}\nenvironment:\n  <<: *a\n  A: c\n", "name: !!binary YQ==\n", "? a\n: b\n", "- &a [*a]\n",
		"command: [1.10, 022,]\nports:\n- port: 80\n", "name: |\n  a\n  b\n", "\ufeffname: \"\\u00e4\"\n---\nname: b\n", "name: a\u2028b\n", "{\"name\": \"a\"}", "a:\n\tb: c\n", "```\n",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		r, places, err := decode(text)
		var problems Problems
		if err != nil && (!errors.As(err, &problems) || len(problems) == 0 || problems[0].Line < 1 || problems[0].Column < 1) {
			t.Fatalf("%q: %v has no place", text, err)
		}
		if err != nil || strings.ContainsAny(text, "\\!\n\r'\"") {
			return
		}
		for path, value := range map[string]string{"name": r.Name, "image": r.Image} {
			if _, written := places[path]; written && !strings.Contains(text, value) {
				t.Errorf("%q: %s is %q", text, path, value)
			}
		}
	})
}
