package web

import (
	"bytes"

	"golang.org/x/net/html"

	"github.com/ciaocloud/ciao/internal/terminal"
)

// showControls writes the control characters in the text of a page as \uXXXX, as the CLI does. A
// bidirectional control could otherwise reorder the words around it. Attributes and text areas are
// left alone, so that forms send back what was typed.
func showControls(rendered []byte) []byte {
	if !bytes.ContainsFunc(rendered, terminal.IsControl) {
		return rendered
	}
	var out bytes.Buffer
	tokens, inTextArea := html.NewTokenizer(bytes.NewReader(rendered)), false
	for kind := tokens.Next(); kind != html.ErrorToken; kind = tokens.Next() {
		if kind == html.TextToken && !inTextArea {
			out.WriteString(terminal.Escape(string(tokens.Raw())))
		} else {
			out.Write(tokens.Raw())
		}
		inTextArea = bytes.HasPrefix(tokens.Raw(), []byte("<textarea"))
	}
	return out.Bytes()
}
