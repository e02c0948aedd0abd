// Command site builds the manual as a static site with mdBook, and checks its links. It runs in
// the root of the tree, and `make docs` calls it:
//
//	go run ./internal/manual/site MDBOOK DIR
package main

import (
	"context"
	"embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

//go:embed book.toml *.js site.css
var settings embed.FS

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: site MDBOOK DIR")
		os.Exit(2)
	}
	if err := build(context.Background(), os.Args[1], os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// build writes the site into dir, which must not exist.
func build(ctx context.Context, mdbook, dir string) error {
	sources, err := bookSources(os.DirFS("."))
	if err != nil {
		return err
	}
	book, err := os.MkdirTemp("", "ciao-site-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(book)
	if err := os.CopyFS(book, settings); err != nil {
		return err
	}
	for name, text := range sources {
		file := filepath.Join(book, "src", name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(text), 0o644)); err != nil {
			return err
		}
	}
	command := exec.CommandContext(ctx, mdbook, "build", book)
	command.Env = append(os.Environ(), "MDBOOK_LOG=warn,mdbook_html::html_handlebars::search=error") // not the size of the index
	out, err := command.CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w\n%s", mdbook, err, out)
	}
	if len(out) > 0 { // an unclosed tag, for example, hides text
		return fmt.Errorf("mdBook has warnings:\n%s", out)
	}
	site := os.DirFS(filepath.Join(book, "book"))
	if err := check(site); err != nil {
		return err
	}
	return os.CopyFS(dir, site)
}
