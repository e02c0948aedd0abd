package cmdline

import (
	"strconv"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// unquote removes the quotes and escapes of a word. Expansions are copied from text.
func (d Dialect) unquote(text string, parts []syntax.WordPart, inQuotes bool) string {
	var word strings.Builder
	for _, part := range parts {
		switch part := part.(type) {
		case *syntax.Lit:
			word.WriteString(d.unescape(part.Value, inQuotes))
		case *syntax.DblQuoted:
			word.WriteString(d.unquote(text, part.Parts, true))
		case *syntax.SglQuoted:
			if part.Dollar {
				word.WriteString(unescapeC(part.Value))
			} else {
				word.WriteString(part.Value)
			}
		default:
			word.WriteString(text[part.Pos().Offset():part.End().Offset()])
		}
	}
	return word.String()
}

func (d Dialect) unescape(text string, inQuotes bool) string {
	var plain strings.Builder
	for i := 0; i < len(text); i++ {
		if text[i] == '\\' && i+1 < len(text) && d.escapes(text[i+1], inQuotes) {
			i++
		}
		plain.WriteByte(text[i])
	}
	return plain.String()
}

// escapes reports whether a backslash before c is an escape character.
func (d Dialect) escapes(c byte, inQuotes bool) bool {
	switch {
	case d.Windows:
		return c == '"' || !inQuotes && (c == ' ' || c == '\'')
	case inQuotes:
		return strings.IndexByte("$`\"\\", c) >= 0
	}
	return true
}

// unescapeC decodes the text of $'…'. Unknown escapes stay as they are.
func unescapeC(text string) string {
	var plain []byte
	for text != "" {
		r, multibyte, rest, err := strconv.UnquoteChar(text, '\'')
		switch {
		case strings.HasPrefix(text, `\"`): // Go allows it only in double quotes
			plain, rest = append(plain, '"'), text[2:]
		case err != nil:
			plain, rest = append(plain, text[0]), text[1:]
		case multibyte:
			plain = append(plain, string(r)...)
		default:
			plain = append(plain, byte(r))
		}
		text = rest
	}
	return string(plain)
}

// expandHome replaces an unquoted ~ at the start of a word, or of the value in --flag=VALUE.
func (d Dialect) expandHome(word *syntax.Word, value string) string {
	first, unquoted := word.Parts[0].(*syntax.Lit)
	if !unquoted {
		return value
	}
	at := 0
	if strings.HasPrefix(first.Value, "--") {
		at = strings.IndexByte(first.Value, '=') + 1
	}
	if !strings.HasPrefix(value, first.Value[:at]) || !strings.HasPrefix(first.Value[at:], "~") {
		return value
	}
	return value[:at] + d.Path(value[at:])
}

// Path replaces the ~ of a path that begins in the home directory.
func (d Dialect) Path(path string) string {
	rest, found := strings.CutPrefix(path, "~")
	if found && d.Home != "" && (rest == "" || rest[0] == '/' || d.Windows && rest[0] == '\\') {
		return d.Home + rest
	}
	return path
}

// Escape writes a word, or the start of one, so that it is read back. A ~ stays unquoted.
func (d Dialect) Escape(word string) string {
	var escaped strings.Builder
	for i, r := range word {
		backslashes := i - len(strings.TrimRight(word[:i], `\`))
		switch special := strings.ContainsRune(" \t\"'`$&|;<>()#*?[]!\\", r); {
		case !special || d.Windows && r == '\\':
			escaped.WriteRune(r)
		case d.escapes(byte(r), false):
			escaped.WriteString(`\` + string(r))
		case backslashes%2 == 1: // the separator already escapes r, and would escape a quote instead
			escaped.WriteRune(r)
		default:
			escaped.WriteString("'" + string(r) + "'")
		}
	}
	return escaped.String()
}
