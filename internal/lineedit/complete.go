package lineedit

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"unicode/utf8"
)

// Completions are what the word before the cursor may become.
type Completions struct {
	Start  int                 // of the word in the line, in bytes
	Words  []string            // whole and unquoted; directories end with a slash
	Escape func(string) string // quotes a word, or its beginning
}

// manyCompletions are listed only after a second Tab.
const manyCompletions = 100

// complete returns the new text before the cursor. If that cannot grow, it lists the choices.
func (l *editing) complete(ctx context.Context, before, after string) string {
	c := l.Complete(ctx, before)
	if len(c.Words) == 0 {
		return before
	}
	common := commonPrefix(c.Words)
	completed := before[:c.Start] + c.Escape(common)
	switch {
	case len(c.Words) == 1 && !strings.HasSuffix(common, "/") && !strings.HasPrefix(after, " "):
		return completed + " "
	case len(c.Words) == 1 || completed != before:
	case len(c.Words) > manyCompletions && !l.tabbed:
		l.tabbed = true
		l.print(fmt.Sprintf("%s%s%s\nPress Tab again to list all %d choices.\n", l.prompt, before, after, len(c.Words)))
	default:
		l.print(l.prompt + before + after + "\n" + columns(c.Words, strings.LastIndexByte(common, '/')+1, int(l.width.Load())))
	}
	return completed
}

func commonPrefix(words []string) string {
	common := words[0]
	for _, word := range words {
		for !strings.HasPrefix(word, common) {
			_, size := utf8.DecodeLastRuneInString(common)
			common = common[:len(common)-size]
		}
	}
	return common
}

// columns lays words out as ls does, without their first skip bytes.
func columns(words []string, skip, width int) string {
	cell := 0
	for _, word := range words {
		cell = max(cell, utf8.RuneCountInString(word[skip:])+2)
	}
	across := max(1, width/cell)
	rows := (len(words) + across - 1) / across
	var text strings.Builder
	for row := range rows {
		line := ""
		for i := row; i < len(words); i += rows {
			line += fmt.Sprintf("%-*s", cell, words[i][skip:])
		}
		text.WriteString(strings.TrimRight(line, " ") + "\n")
	}
	return text.String()
}

// Files returns the paths that begin with typed. expand turns a typed directory into the real one.
// Hidden files need a typed dot, and names that a terminal cannot show are left out.
func Files(typed string, expand func(string) string) (paths []string) {
	directory, begun := filepath.Split(typed)
	expanded := filepath.Clean(expand(directory))
	entries, _ := os.ReadDir(expanded) // an unreadable directory has no completions
	for _, entry := range entries {
		name := entry.Name()
		hidden := name[0] == '.' && begun == ""
		if !strings.HasPrefix(name, begun) || hidden || strings.ContainsFunc(name, func(r rune) bool { return r < ' ' || !printable(r) }) {
			continue
		}
		if info, err := os.Stat(filepath.Join(expanded, name)); err == nil && info.IsDir() {
			name += "/"
		}
		paths = append(paths, directory+name)
	}
	return paths
}
