// Package cmdline splits a command line into words by the quoting rules of a POSIX shell.
//
// It expands and executes nothing: variables, substitutions and patterns stay text. Pipes,
// redirections and command lists are refused, because there is no shell to run them.
package cmdline

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// Errors for shell syntax that is not supported. All of them match ErrSyntax.
var (
	ErrSyntax   = errors.New("syntax error")
	errPipe     = fmt.Errorf("%w: pipes and redirections need your system's shell; run the command there, or quote the |, < or >", ErrSyntax)
	errList     = fmt.Errorf("%w: write one command on each line, or quote the ; or &", ErrSyntax)
	errOnlyArgs = fmt.Errorf("%w: comments and here-documents are not supported here", ErrSyntax)
)

// Bounds in bytes. The parser is recursive, so text from the network gets the lower one.
const (
	MaxCommand = 256 << 10
	maxField   = 32 << 10
)

// lead precedes the text, so that its first word is never a keyword or an assignment.
const lead = "x "

// Dialect says how words are interpreted. The zero value is plain POSIX quoting.
type Dialect struct {
	Home    string // replaces an unquoted ~ at the start of a path; empty leaves it
	Windows bool   // a backslash separates paths, unless it precedes a space or a quote
}

// Command is one command.
type Command struct {
	Words    []string // empty for a blank line or a comment
	Input    string   // the here-document, unchanged
	HasInput bool
	Text     string // as it was written, without the here-document and the last newline
}

// Read reads one command. It calls next for its first line, and again while a quote, a backslash or
// a here-document continues it. Lines have no line ending. Errors of next are returned unchanged,
// except for an io.EOF inside the command.
func (d Dialect) Read(next func(continued bool) (string, error)) (Command, error) {
	in := &source{parser: syntax.NewParser(), next: next}
	statement, err := in.parse()
	if err != nil {
		return Command{}, err
	}
	text := in.text.String()
	var command Command
	for _, word := range statement.Cmd.(*syntax.CallExpr).Args[1:] {
		command.Words = append(command.Words, d.expandHome(word, d.unquote(text, word.Parts, false)))
	}
	for _, redirect := range statement.Redirs { // at most one, a here-document
		end := int(max(redirect.Word.End().Offset(), statement.Cmd.End().Offset()))
		end += strings.IndexByte(text[end:], '\n') + 1
		command.Input, command.HasInput = document(text[end:], redirect.Op == syntax.DashHdoc), true
		text = text[:end]
	}
	command.Text = strings.TrimSuffix(text[len(lead):], "\n")
	return command, nil
}

// document returns a here-document without its last line, the delimiter.
func document(text string, trimTabs bool) string {
	text = text[:strings.LastIndexByte(strings.TrimSuffix(text, "\n"), '\n')+1]
	if !trimTabs {
		return text
	}
	var trimmed strings.Builder
	for line := range strings.Lines(text) {
		trimmed.WriteString(strings.TrimLeft(line, "\t"))
	}
	return trimmed.String()
}

// Split returns the words of a field that holds nothing but a command and its arguments.
func Split(text string) ([]string, error) {
	if len(text) > maxField {
		return nil, tooLong(maxField)
	}
	call, err := parseCall(text)
	if err != nil {
		return nil, err
	}
	text = lead + text
	if strings.TrimSpace(text[min(len(text), int(call.End().Offset())):]) != "" {
		return nil, errOnlyArgs
	}
	var words []string
	for _, word := range call.Args[1:] {
		words = append(words, Dialect{}.unquote(text, word.Parts, false))
	}
	return words, nil
}

// Last splits the text before the cursor for completion. The last word may be empty or have an open
// quote, and begins at the byte start. A ~ is kept in that word. Nothing is returned for a cursor
// in a comment, or after a syntax error.
func (d Dialect) Last(text string) (words []string, start int) {
	const cursor = "/" // a character that every word can end with
	for _, closing := range []string{"", "'", `"`} {
		closed := text + cursor + closing
		call, err := parseCall(closed)
		if err != nil || int(call.End().Offset()) != len(lead+closed) {
			continue
		}
		for i, word := range call.Args[1:] {
			if value := d.unquote(lead+closed, word.Parts, false); i+2 < len(call.Args) {
				words = append(words, d.expandHome(word, value))
			} else {
				words, start = append(words, strings.TrimSuffix(value, cursor)), int(word.Pos().Offset())-len(lead)
			}
		}
		break
	}
	return words, start
}

// parseCall parses text that is not continued.
func parseCall(text string) (*syntax.CallExpr, error) {
	in := &source{parser: syntax.NewParser(), next: func(continued bool) (string, error) {
		if continued {
			return "", io.EOF
		}
		return text, nil
	}}
	statement, err := in.parse()
	if err != nil {
		return nil, err
	}
	if len(statement.Redirs) > 0 {
		return nil, errOnlyArgs
	}
	return statement.Cmd.(*syntax.CallExpr), nil
}

func tooLong(limit int) error {
	return fmt.Errorf("%w: the command is longer than %d KiB; put its data in a file", ErrSyntax, limit>>10)
}

// source gives the parser the lines of one command, and no more.
type source struct {
	parser *syntax.Parser
	next   func(continued bool) (string, error)
	text   strings.Builder
	offset int   // of the first byte that the parser has not read
	err    error // of next
}

// Read implements io.Reader.
func (s *source) Read(p []byte) (int, error) {
	if s.offset == s.text.Len() {
		continued := s.offset > 0
		if s.err != nil || continued && !s.parser.Incomplete() {
			return 0, io.EOF
		}
		line, err := s.next(continued)
		if err == nil && s.offset+len(line) > MaxCommand {
			err = tooLong(MaxCommand)
		}
		if s.err = err; err != nil {
			return 0, io.EOF
		}
		if !continued {
			s.text.WriteString(lead)
		}
		s.text.WriteString(line + "\n")
	}
	n := copy(p, s.text.String()[s.offset:])
	s.offset += n
	return n, nil
}

// parse returns a simple command that has no redirection other than one here-document.
func (s *source) parse() (*syntax.Stmt, error) {
	file, err := s.parser.Parse(s, "")
	if s.err != nil && (s.err != io.EOF || s.text.Len() == 0) {
		return nil, s.err
	}
	if problem, ok := errors.AsType[syntax.ParseError](err); ok && s.err == io.EOF {
		return nil, fmt.Errorf("%w: the command is incomplete: %s", ErrSyntax, problem.Text)
	} else if err != nil {
		return nil, fmt.Errorf("%w: put words with brackets or other special characters in single quotes", ErrSyntax)
	}
	if s.err == io.EOF { // a truncated command must not run
		return nil, fmt.Errorf("%w: the command is incomplete: it ends with a backslash", ErrSyntax)
	}
	statement := file.Stmts[0]
	if binary, ok := statement.Cmd.(*syntax.BinaryCmd); ok && (binary.Op == syntax.Pipe || binary.Op == syntax.PipeAll) {
		return nil, errPipe
	}
	if _, simple := statement.Cmd.(*syntax.CallExpr); !simple || len(file.Stmts) > 1 || statement.Background {
		return nil, errList
	}
	for i, redirect := range statement.Redirs {
		if i > 0 || redirect.N != nil || redirect.Op != syntax.Hdoc && redirect.Op != syntax.DashHdoc {
			return nil, errPipe
		}
	}
	return statement, nil
}
