package cli

import (
	"bufio"
	"context"
	"io"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/internal/terminal"
)

const (
	maxAgentInput = 1 << 20
	// inputPatience is how long an input may stay silent. A CI job often has a pipe that nobody
	// writes to or closes.
	inputPatience = 3 * time.Second
)

// readPiped starts to read what was piped to a headless agent, and returns a function that waits
// for it. The agent outlives this process, so it cannot read the pipe itself.
func (j *agentJob) readPiped() func(context.Context) (string, error) {
	in := j.input(false)
	if _, typed := in.(keyboard); typed || in == nil || !j.start.Headless {
		return func(context.Context) (string, error) { return "", nil }
	}
	var text []byte
	var err error
	begun, ended, patience := make(chan struct{}), make(chan struct{}), time.Now().Add(inputPatience)
	go func() {
		defer close(ended)
		buffered := bufio.NewReader(io.LimitReader(in, maxAgentInput+1))
		_, _ = buffered.Peek(1) // ReadAll gets any error again
		close(begun)
		text, err = io.ReadAll(buffered)
	}()
	return func(ctx context.Context) (string, error) {
		select {
		case <-begun:
		case <-time.After(max(time.Until(patience), time.Millisecond)):
			j.say("warning: nothing has arrived on standard input, so the agent gets none; write slow output to a file first")
			return "", nil
		}
		select {
		case <-ended:
		case <-ctx.Done():
			return "", context.Cause(ctx)
		}
		if len(text) > maxAgentInput || strings.ContainsRune(string(text), 0) {
			return "", terminal.Usage("standard input must be text of at most 1 MiB: save it in the checkout, and name that file in the prompt")
		}
		return string(text), err
	}
}
