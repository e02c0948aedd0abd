package yamlfile

import (
	"strings"
	"testing"
)

func TestEmptyValuesThatNobodyWrote(t *testing.T) {
	for text, want := range map[string]string{
		"environment: {NO_PROXY: localhost,db.internal}\n":   "line 1, column 35: environment.db.internal: has no colon",
		"environment: {A: ü, b, C: d}\n":                     "column 21: environment.b: has no colon",
		"environment: {A: x,B:y}\n":                          "environment.B:y: has no colon",
		"environment: {A: x, 'it''s: b'}\n":                  "has no colon",
		"environment: {A: x, \"\\\": b\"}\n":                 "has no colon",
		"environment: {\n  A: x,\n  b\n}\n":                  "line 3, column 3: environment.b: has no colon",
		"environment:\n  ? A\n":                              "environment.A: has no colon",
		"x-a: &a {A: x,y}\nenvironment: {<<: *a}\n":          "environment.y: has no colon",
		"{name: fast,read_only}\n":                           "read_only: has no colon",
		"{name: hello, world}\n":                             `"world" is not a key of this file: a comma ends a value`,
		"environment:\n  PASSWORD: &x7Kq\n  B: c\n":          "line 2, column 13: environment.PASSWORD: is empty, because YAML reads &x7Kq",
		"environment: {PASSWORD: &x7Kq }\n":                  "&x7Kq as an anchor",
		"image: &x\n":                                        "image: is empty",
		"command:\n- echo\n- &1\n":                           "command[1]: is empty",
		"environment:\n  A: !\n":                             "! as a tag",
		"environment:\n  A: !!int\n":                         "! as a tag",
		"environment:\n  A: !x7Kq\n":                         "! as a tag",
		"environment:\n  COLOR: #ff0000\n":                   "line 2, column 9: environment.COLOR: is empty, because # begins",
		"environment:\n  \"🦊\":   #":                         "# begins a comment",
		"environment: {A: #x\n}\n":                           "# begins a comment",
		"name: #1 server\n":                                  "name: is empty",
		"command:\n- join\n- #channel\n":                     "command[1]: is empty, because # begins",
		"name: a\u2028b\nenvironment:\n  A: >1\n  B: text\n": "line 3, column 6: environment.A: is empty, because | and >",
		"command:\n- ls\n- |\n- wc\n":                        "command[1]: is empty, because | and >",
	} {
		if _, _, err := decode(text); err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "put quotes") {
			t.Errorf("%q: %v\nwant %s", text, err, want)
		}
	}
}

func TestEmptyValuesThatWereMeant(t *testing.T) {
	for _, text := range []string{
		`environment: {A: ""}`, "environment:\n  A: '' #none", "environment:\n  A:\n", "environment:\n  A:", "environment: {A: , B: c,}",
		"environment: {'A' : }", `environment: {"A":}`, "environment:\n  A: # set later\n", "environment:\n  A:\n  #B: c\n", "environment:\n  A: !!str\n",
		"environment:\n  B: &none\n  A: *none\n", "environment:\n  A: &none ''\n", "environment:\n  &k A:\n", "environment:\n  ? A\n  :\n",
		"environment: #mine\n  A:\nports: #none\nlimits:\n  cpus: #2\nimage: # later\nname: |\n", "x-set: {a, b}\nenvironment: {A: ''}",
	} {
		r, _, err := decode(text)
		if value, there := r.Environment["A"]; err != nil || !there || value != "" {
			t.Errorf("%q is read as %q, %v", text, r.Environment, err)
		}
	}
}

// In a document without a known form, null and sets are values like others.
func TestEmptyValuesWithoutAForm(t *testing.T) {
	for text, refused := range map[string]bool{
		"password: &x7Kq\n": true, "user: {gecos: Doe,John}\n": true, "runcmd:\n- !\n": true,
		"groups: {a, b}\n": false, "runcmd:\n- #later\ncontent: |\n": false,
	} {
		documents, err := Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		if _, _, err := documents[0].Values(); (err != nil) != refused {
			t.Errorf("%q: %v", text, err)
		}
	}
}
