package yamlfile

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"
	"go.yaml.in/yaml/v4/plugin/loaderlimits"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// Document is one YAML document.
type Document struct {
	root  *yaml.Node
	slips map[*yaml.Node]slip
}

// Root is the document's node, for callers that apply rules of their own.
func (d Document) Root() *yaml.Node { return d.root }

// Parse splits a text into its documents; those without content are left out. The error is of type
// [Problems].
func Parse(text string) ([]Document, error) {
	if at := strings.IndexFunc(text, control); at >= 0 {
		line := text[strings.LastIndexByte(text[:at], '\n')+1 : at]
		return nil, Problems{{
			Place: Place{1 + strings.Count(text[:at], "\n"), 1 + utf8.RuneCountInString(line)},
			Text:  fmt.Sprintf(`a control character; between double quotes it is written as \x%02x`, text[at]),
		}}
	}
	if err := checkDirectives(text); err != nil {
		return nil, err
	}
	text = joinPairs(text)
	hidden, restore := hideBreaks(version.ReplaceAllString(text, "%YAML 1.1"))
	loader, err := yaml.NewLoader(strings.NewReader(hidden), yaml.WithPlugin(loaderlimits.New(loaderlimits.DepthValue(MaxDepth))))
	if err != nil {
		return nil, err // an option is wrong: a slip of the program
	}
	var documents []Document
	var total size
	source := sourceOf(hidden)
	for {
		var node yaml.Node
		if err := loader.Load(&node); errors.Is(err, io.EOF) {
			return documents, nil
		} else if err != nil {
			return nil, syntax(text, err)
		}
		if node.Kind != yaml.DocumentNode || len(node.Content) == 0 || empty(node.Content[0]) {
			continue
		}
		root := node.Content[0]
		if problem := noMapping(root); problem != nil {
			return nil, problem
		}
		if problem := total.addDocument(root); problem != "" {
			return nil, Problems{{Place: placeOf(root), Text: problem}}
		}
		if restore != nil {
			each(root, func(n *yaml.Node) { n.Value = restore.Replace(n.Value) })
		}
		documents = append(documents, Document{root, source.slips(root)})
	}
}

// control characters have no place in YAML but as escapes.
func control(r rune) bool { return r < ' ' && r != '\t' && r != '\n' }

// version is the directive of YAML's later versions, which the parser does not know by number.
var version = lazyregexp.New(`(?m)^%YAML[ \t]+1\.[0-9]+`)

// pairSyntax is how JSON escapes a character beyond U+FFFF. YAML has no such escape.
const pairSyntax = `\\u[dD][89abAB][0-9a-fA-F]{2}\\u[dD][c-fC-F][0-9a-fA-F]{2}`

var (
	pair   = lazyregexp.New(pairSyntax)
	escape = lazyregexp.New(pairSyntax + `|\\.`) // any escape
)

// joinPairs writes such characters out, in JSON alone: elsewhere a \ may be text.
func joinPairs(text string) string {
	if !pair.MatchString(text) || !json.Valid([]byte(text)) {
		return text
	}
	return escape.ReplaceAllStringFunc(text, func(found string) string {
		var joined string
		if len(found) < 12 || json.Unmarshal([]byte(`"`+found+`"`), &joined) != nil {
			return found
		}
		return joined
	})
}

// noMapping finds what keeps a document of one line from being a mapping, which the parser takes
// for text. It is nil where nothing can be said.
func noMapping(root *yaml.Node) error {
	if root.Kind != yaml.ScalarNode || root.Style != 0 {
		return nil
	}
	line, _, _ := strings.Cut(root.Value, "\n")
	if column, cause := habit(line); cause != "" {
		return Problems{{Place: Place{root.Line, root.Column + column - 1}, Text: cause}}
	}
	return nil
}

func empty(n *yaml.Node) bool {
	return n.Kind == yaml.ScalarNode && n.Value == "" && n.Style == 0 && n.Anchor == ""
}

// hideBreaks gives the characters that ended lines in YAML 1.1 alone another form while the text is
// parsed: the parser would fold or refuse them, and they come along with text from web pages.
func hideBreaks(text string) (hidden string, restore *strings.Replacer) {
	breaks := []string{"\u0085", "\u2028", "\u2029"}
	if !slices.ContainsFunc(breaks, func(b string) bool { return strings.Contains(text, b) }) {
		return text, nil
	}
	var there, back []string
	for i, b := range breaks {
		private := string(rune(0x10FFF0 + i)) // nobody's character
		there, back = append(there, b, private), append(back, private, b)
	}
	return strings.NewReplacer(there...).Replace(text), strings.NewReplacer(back...)
}

// each visits every node once; aliases are not followed.
func each(n *yaml.Node, visit func(*yaml.Node)) {
	visit(n)
	for _, child := range n.Content {
		each(child, visit)
	}
}
