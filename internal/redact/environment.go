package redact

import (
	"slices"
	"strings"
)

// Logins returns an environment without the variables that can have the text of a login file.
func Logins(environ []string) []string {
	return without(environ, "CIAO_CLIENT_CERT", "CIAO_ADMIN_CLIENT_CERT", "CIAO_CA_CERT")
}

// Credentials is like [Logins], and also removes the API key. It is for child processes.
func Credentials(environ []string) []string { return without(Logins(environ), "CIAO_API_KEY") }

func without(environ []string, names ...string) []string {
	return slices.DeleteFunc(slices.Clone(environ), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return slices.Contains(names, name)
	})
}
