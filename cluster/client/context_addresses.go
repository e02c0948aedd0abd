package client

import (
	"context"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/internal/statefile"
)

// rememberTimeout bounds the wait for the lock of the contexts, which delays a response.
const rememberTimeout = 2 * time.Second

// rememberIn returns the function that saves learned addresses in the configuration's context, or
// nil. It ignores errors: the next command learns the addresses again.
func rememberIn(config Config) func([]string) {
	contexts, err := UserContexts()
	if config.Context == "" || err != nil {
		return nil
	}
	return func(addresses []string) {
		ctx, cancel := context.WithTimeout(context.Background(), rememberTimeout)
		defer cancel()
		if contexts.writable(config.Context) {
			_ = contexts.locked(ctx, func() error { return contexts.remember(config, addresses) })
		}
	}
}

// writable reports whether a context may be replaced unasked. Under sudo, the user would lose
// access to a new file. A link or a read-only file is the user's choice.
func (c Contexts) writable(name string) bool {
	info, err := os.Lstat(c.File(name))
	return err == nil && info.Mode().IsRegular() && info.Mode()&0o200 != 0 && isOwn(info)
}

// remember replaces the line ciao-controllers of a context, and keeps all others.
func (c Contexts) remember(config Config, addresses []string) error {
	login, err := c.Load(config.Context)
	if err != nil || login.Controller != config.Controller { // overridden by a flag, or replaced since
		return err
	}
	old, err := os.ReadFile(c.File(config.Context))
	if err != nil {
		return err
	}
	is := func(key string) func(string) bool {
		return func(line string) bool { return strings.HasPrefix(line, key+":") }
	}
	lines := slices.Collect(strings.Lines(string(old)))
	if slices.ContainsFunc(lines, is(keyControllers)) != (login.Learned != "") {
		return nil // the user has changed the line's form, and a second one would be an error
	}
	lines = slices.DeleteFunc(lines, is(keyControllers))
	at := slices.IndexFunc(lines, is(keyController))
	if at < 0 || !strings.HasSuffix(lines[at], "\n") {
		return nil
	}
	if len(addresses) > 0 {
		lines = slices.Insert(lines, at+1, keyControllers+": "+strings.Join(addresses, ",")+"\n")
	}
	return statefile.Write(c.File(config.Context), []byte(strings.Join(lines, "")), false)
}
