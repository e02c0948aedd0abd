package agenttest

import (
	"crypto/rand"
	"encoding/json"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// Done is the text of each answer that ends a turn.
const Done = "mock-done"

// sideAnswer is for requests without tools, such as those for a conversation's title. It differs
// from Done, which must not appear on the screen before the command has run.
const sideAnswer = "Mock conversation"

var runLine = lazyregexp.New(`(?m)(?:^|[\s"])run: (.+)$`)

// A conversation is the model's state, in terms common to all APIs.
type conversation struct {
	tools   []string // that the agent offers
	command string   // that the user has asked for since the model last spoke
}

func (c *conversation) userSaid(text string) {
	if match := runLine.FindStringSubmatch(text); match != nil {
		c.command = strings.TrimSpace(match[1])
		if strings.HasPrefix(match[0], `"`) { // opencode quotes a prompt from its command line
			c.command = strings.ReplaceAll(strings.TrimSuffix(c.command, `"`), `\"`, `"`)
		}
	}
}

func (c *conversation) modelSpoke() { c.command = "" }

// An answer is a tool call if tool is set, and otherwise a text.
type answer struct {
	text      string
	tool      string
	arguments object
	script    string // replaces arguments for a tool that takes JavaScript
}

func (c *conversation) answer() answer {
	if len(c.tools) == 0 {
		return answer{text: sideAnswer}
	}
	execArguments := object{"cmd": c.command, "yield_time_ms": 30000}
	for _, tool := range []answer{
		{tool: "Bash", arguments: object{"command": c.command}},                                   // Claude Code
		{tool: "exec_command", arguments: execArguments},                                          // Codex
		{tool: "shell_command", arguments: object{"command": c.command}},                          // Codex with some models
		{tool: "run_shell_command", arguments: object{"command": c.command}},                      // Gemini CLI
		{tool: "bash", arguments: object{"command": c.command, "description": "Run the command"}}, // opencode
	} {
		if c.command != "" && slices.Contains(c.tools, tool.tool) {
			return tool
		}
	}
	if c.command != "" && slices.Contains(c.tools, "exec") { // Codex in code mode
		return answer{tool: "exec", script: "text(await tools.exec_command(" + marshal(execArguments) + "))"}
	} else if c.command != "" {
		return answer{text: "The mock knows none of these shell tools: " + strings.Join(c.tools, ", ")}
	}
	return answer{text: Done}
}

// content is the text of a message, which is either a string or a list of parts.
type content string

func (c *content) UnmarshalJSON(data []byte) error {
	var parts []struct{ Text string }
	if json.Unmarshal(data, &parts) != nil {
		return json.Unmarshal(data, (*string)(c))
	}
	for _, part := range parts {
		*c += content(part.Text + "\n")
	}
	return nil
}

func newID(prefix string) string { return prefix + "_" + rand.Text() }
