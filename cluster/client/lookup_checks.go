package client

import (
	"cmp"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
)

// checkAmbiguous refuses a certificate that the environment has both as a file and as text, unless
// the selection overrides both.
func (s Selection) checkAmbiguous() error {
	var names []string
	if !s.hasCredential() {
		names = append(names, EnvClientCertText, EnvAdminCertText)
	}
	if s.CA == "" && s.CAText == "" {
		names = append(names, EnvCAText)
	}
	for _, name := range names {
		if both := s.variable(name); both.file != "" && both.text != "" {
			return failed(cluster.ErrInvalid, "both %s and %s are set, and they may mean different clusters; unset one", name, name+fileSuffix)
		}
	}
	return nil
}

// checkEmpty keeps another identity from silently replacing a credential that is set but empty.
// That is how a CI system passes a secret that the job may not read.
func (s Selection) checkEmpty() error {
	if s.Context != "" || s.hasCredential() || strings.TrimSpace(s.Getenv(EnvAPIKey)) != "" {
		return nil // the missing credential would not have been used
	}
	firstEmpty := func(names ...string) string {
		for _, variable := range s.Environ {
			if name, value, _ := strings.Cut(variable, "="); slices.Contains(names, name) && strings.TrimSpace(value) == "" {
				return name
			}
		}
		return ""
	}
	text, other := firstEmpty(EnvClientCertText, EnvAdminCertText), firstEmpty(EnvAPIKey)
	if s.clusterVariable() == "" {
		other = cmp.Or(other, firstEmpty(EnvClientCert, EnvAdminCert))
	}
	switch {
	case text != "" || other != "" && s.Strict:
		return failed(cluster.ErrInvalid, "%s is set but empty, as when a CI job may not read a secret; give it a value, or unset it to use another login", cmp.Or(text, other))
	case other != "" && s.Warn != nil:
		s.Warn(other + " is set but empty")
	}
	return nil
}

// login parses a login. Its errors never quote text.
func (p pemSource) login() (Login, error) {
	if p.text == "" {
		return LoadLogin(p.file)
	}
	if text, err := p.read(); err == nil && !strings.Contains(string(text), pemBegin) {
		return Login{}, failed(cluster.ErrInvalid, "%s must have the whole content of a login file, as it is or in base64; a path belongs in %s or %s, and an API key in %s",
			p.name, EnvClientCert, EnvAdminCert, EnvAPIKey)
	}
	return ReadLogin(p.name, strings.NewReader(p.text))
}
