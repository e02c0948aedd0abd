package bat

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
)

// Property is a fact about a run, for its report.
type Property struct{ Name, Value string }

// Versions returns the versions of the controller, the nodes and the ciao command.
func (c *Cluster) Versions(ctx context.Context) []Property {
	ctx, cancel := context.WithTimeout(ctx, c.Scale(AnswerTime))
	defer cancel()
	var nodes []string
	for _, node := range c.nodes {
		nodes = append(nodes, node.Version)
	}
	slices.Sort(nodes)
	return []Property{
		{"controller.version", c.controllerVersion(ctx)},
		{"nodes.version", strings.Join(slices.Compact(nodes), ", ")},
		{"ciao.version", c.commandVersion(ctx)},
	}
}

const unknown = "unknown"

func (c *Cluster) controllerVersion(ctx context.Context) string {
	identity, err := c.Admin().keyPair()
	if err != nil {
		return unknown
	}
	answer, err := c.ask(ctx, identity, http.MethodGet, "/openapi.json", "")
	var document struct{ Info struct{ Version string } }
	if err != nil || json.Unmarshal(answer.Body, &document) != nil || document.Info.Version == "" {
		return unknown
	}
	return document.Info.Version
}

func (c *Cluster) commandVersion(ctx context.Context) string {
	said, err := run(ctx, nil, c.Ciao, "--version")
	if words := strings.Fields(said.Out); err == nil && said.Code == 0 && len(words) > 0 {
		return words[len(words)-1]
	}
	return unknown
}
