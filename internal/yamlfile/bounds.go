package yamlfile

import (
	"fmt"
	"strings"

	"go.yaml.in/yaml/v4"
)

// Bounds of a document. Aliases count as what they stand for.
const (
	MaxDepth  = 100
	MaxValues = 200_000
	maxBytes  = 8 << 20
	// of the paths of all values, which repeat the keys above them
	maxPathBytes = 64 << 20
)

// A file may hold as much as this many of the largest documents.
const maxFullDocuments = 4

// maxTagBytes bounds the %TAG directives of a file. The parser compares each with all others, and
// copies them into every tag.
const maxTagBytes = 256

func checkDirectives(text string) error {
	number, bytes := 0, 0
	for line := range strings.Lines(text) {
		if number++; !strings.HasPrefix(line, "%TAG") {
			continue
		}
		if bytes += len(line); bytes > maxTagBytes {
			return Problems{{Place: Place{number, 1}, Text: fmt.Sprintf("%%TAG directives have more than %d bytes: leave them out", maxTagBytes)}}
		}
	}
	return nil
}

// size is what documents hold with their aliases expanded.
type size struct{ values, bytes, pathBytes int }

func (s size) exceeds(documents int) bool {
	return s.values > documents*MaxValues || s.bytes > documents*maxBytes || s.pathBytes > documents*maxPathBytes
}

// addDocument adds a document to the size of its file, and returns the bound that it breaks.
func (s *size) addDocument(root *yaml.Node) (problem string) {
	var own size
	if problem := own.add(root, 0, 0); problem != "" {
		return problem
	}
	s.values, s.bytes, s.pathBytes = s.values+own.values, s.bytes+own.bytes, s.pathBytes+own.pathBytes
	if s.exceeds(maxFullDocuments) {
		return fmt.Sprintf("with its aliases expanded the file has more than %d values or %d MiB: split it",
			maxFullDocuments*MaxValues, maxFullDocuments*maxBytes>>20)
	}
	return ""
}

// add gives up at the bounds, so that a small document that stands for a huge one, or for itself,
// costs little.
func (s *size) add(n *yaml.Node, depth, pathBytes int) (problem string) {
	s.values++
	s.bytes += len(n.Value)
	s.pathBytes += pathBytes
	switch {
	case depth > MaxDepth:
		return fmt.Sprintf("nested deeper than %d levels, or an alias refers to itself", MaxDepth)
	case s.exceeds(1):
		return fmt.Sprintf("with its aliases expanded this has more than %d values or %d MiB", MaxValues, maxBytes>>20)
	case n.Kind == yaml.AliasNode:
		return s.add(n.Alias, depth+1, pathBytes)
	}
	for i, child := range n.Content {
		below := pathBytes
		if n.Kind == yaml.MappingNode && i%2 == 1 {
			below += len(follow(n.Content[i-1]).Value)
		}
		if problem := s.add(child, depth+1, below); problem != "" {
			return problem
		}
	}
	return ""
}
