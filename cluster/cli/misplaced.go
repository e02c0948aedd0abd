package cli

import (
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var (
	// generatedPassword matches the results of client.GeneratePassword.
	generatedPassword = lazyregexp.New(`^\s*[A-Z2-7]{52}\s*$`)
	// surplusSecret matches the error for a surplus argument of a command that deals with secrets.
	surplusSecret = lazyregexp.New(`^".*" is one argument too many; use: ((?:ciao )?` +
		`(?:(?:create|update) (?:secret|login|repository|user|api-key)|login|init|join|edge join)\b.*)$`)
)

// withoutSurplusSecret removes a surplus argument from an error if it may be a secret.
func withoutSurplusSecret(err error) error {
	if err == nil {
		return nil
	}
	if found := surplusSecret.FindStringSubmatch(err.Error()); found != nil {
		return terminal.Usage("too many arguments (not shown, because they may be secret); see --help for the flags, and use: %s", found[1])
	}
	return err
}
