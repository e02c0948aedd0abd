package client

import (
	"cmp"
	"fmt"
	"os"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
)

// Selection is what a program's flags say about the cluster and the caller. All of it is optional.
type Selection struct {
	Context     string
	Controller  string
	Certificate string
	CA          string
	Tenant      string
	// CertificateText, CAText and APIKey are as in [Config].
	CertificateText, CAText, APIKey string
	// Operator prefers the operator's certificate of the environment to the user's.
	Operator bool
	// Admin takes only the operator's certificate, and no tenant but Tenant.
	Admin bool
	// Getenv reads the environment; nil is os.Getenv.
	Getenv func(string) string
	// Environ lists the environment, to find variables that are set but empty. If Getenv is nil, it
	// is os.Environ().
	Environ []string
	// Warn, if not nil, is told of an empty CIAO_API_KEY or certificate path, which counts as
	// unset. Strict makes it an error instead.
	Warn   func(problem string)
	Strict bool
}

func (s Selection) hasCredential() bool {
	return s.Certificate != "" || s.CertificateText != "" || s.APIKey != ""
}

// variable reads a variable for text, and the one for the corresponding file.
func (s Selection) variable(name string) pemSource {
	return pemSource{file: s.Getenv(name + fileSuffix), text: s.Getenv(name), name: name}
}

// Lookup finds the cluster as the ciao command does. The first of these that applies counts:
//
//  1. The context that the selection names.
//  2. A controller, certificate or API key in the selection or the environment. No context is read
//     then, so a credential never goes to another cluster's address. A login file as the
//     certificate supplies the controller and the CA if no controller is given; as text, it
//     supplies the CA in any case. CIAO_API_KEY replaces the environment's certificates, but not
//     the selection's.
//  3. The context that CIAO_CONTEXT names.
//  4. The current context.
//
// If none applies, the Config has neither controller nor certificate, and [New] says what to do.
// An empty variable for a login's text is an error if another login could take its place.
func Lookup(s Selection) (Config, error) {
	if s.Getenv == nil {
		s.Getenv, s.Environ = os.Getenv, os.Environ()
	}
	variable := s.clusterVariable()
	if s.Context != "" && variable != "" { // the other variables belong to that cluster
		s.Getenv = func(string) string { return "" }
	}
	if err := cmp.Or(s.checkEmpty(), s.checkAmbiguous()); err != nil {
		return Config{}, err
	}
	switch name := s.Getenv(EnvContext); {
	case s.Context != "":
		return s.fromContext(s.Context)
	case name != "" && variable != "" && (s.Controller == "" || !s.hasCredential()):
		return Config{}, failed(cluster.ErrInvalid, "both %s and %s are set, and they may mean different clusters; unset one, or use --context", EnvContext, variable)
	case variable != "" || s.Controller != "" || s.hasCredential():
		return s.fromVariables()
	default:
		return s.fromContext(name)
	}
}

// clusterVariable returns the first variable that selects a cluster without a context, or "".
func (s Selection) clusterVariable() string {
	for _, name := range []string{EnvController, EnvClientCert, EnvAdminCert, EnvClientCertText, EnvAdminCertText, EnvAPIKey} {
		if s.Getenv(name) != "" {
			return name
		}
	}
	return ""
}

// certificate returns the selection's certificate, or the one of the environment that it asks for.
func (s Selection) certificate() pemSource {
	own := Config{Certificate: s.Certificate, CertificateText: s.CertificateText}.certificate()
	switch {
	case s.hasCredential():
		return own
	case s.Admin:
		return s.variable(EnvAdminCertText)
	case s.Operator:
		return s.variable(EnvAdminCertText).or(s.variable(EnvClientCertText))
	}
	return s.variable(EnvClientCertText)
}

// merged applies the selection over the environment.
func (s Selection) merged() Config {
	certificate, ca := s.certificate(), pemSource{file: s.CA, text: s.CAText}.or(s.variable(EnvCAText))
	key, tenant := s.APIKey, s.Tenant
	if !s.hasCredential() {
		key = s.Getenv(EnvAPIKey)
	}
	if !s.Admin {
		tenant = cmp.Or(tenant, s.Getenv(EnvTenant))
	}
	return Config{
		APIKey:          strings.TrimSpace(key),
		Controller:      cmp.Or(s.Controller, s.Getenv(EnvController)),
		Certificate:     certificate.file,
		CertificateText: certificate.text,
		CA:              ca.file,
		CAText:          ca.text,
		Tenant:          tenant,
		Operator:        s.Operator || s.Admin,
	}
}

func (s Selection) fromVariables() (Config, error) {
	config := s.merged()
	if config.Controller != "" && config.CertificateText == "" || s.APIKey != "" && !config.HasCertificate() {
		return config, nil
	}
	source := s.certificate().or(s.variable(EnvClientCertText)).or(s.variable(EnvAdminCertText))
	login, err := source.login()
	switch {
	case err != nil && source.text != "":
		return Config{}, err
	case login.Controller == "" && source.text != "" && config.Controller == "":
		return Config{}, failed(cluster.ErrInvalid, "%s has no controller address; give the whole login file, or set %s", source.name, EnvController)
	case err != nil || login.Controller == "":
		return config, nil // New says what is missing
	case !config.HasCertificate():
		// The other role's login file still selects the cluster, so callers must not use a default.
		config.Controller = login.Controller
		return config, nil
	case config.Controller == "":
		config.Origin = cmp.Or(source.file, source.name)
	}
	return s.completed(config, login, source), nil
}

// fromContext reads a context; an empty name is the current one.
func (s Selection) fromContext(name string) (Config, error) {
	config := s.merged()
	contexts, err := UserContexts()
	if name == "" {
		if err != nil {
			return config, nil // a service without a home directory has no contexts
		}
		if name, err = contexts.Current(); name == "" && err == nil {
			return config, nil
		}
	}
	if err != nil {
		return Config{}, err
	}
	login, err := contexts.Load(name)
	if err != nil {
		return Config{}, err
	}
	if s.Admin && !s.hasCredential() && !login.Operator() && !login.NamesUser() {
		return Config{}, failed(cluster.ErrPermission, "this needs an operator's certificate, and context %q has a tenant's; choose another with --context", name)
	}
	config.Context, config.Origin = name, fmt.Sprintf("context %q", name)
	return s.completed(config, login, pemSource{file: contexts.File(name)}), nil
}

// completed fills in what is missing from a login file.
func (s Selection) completed(config Config, login Login, source pemSource) Config {
	if config.Controller == "" {
		config.Controller, config.Learned = login.Controller, login.Learned
	}
	if !config.HasCertificate() {
		config.Certificate = source.file
	}
	if len(login.CAs) > 0 && !config.ca().given() {
		config.CA, config.CAText = source.file, source.text
	}
	if !s.Admin && config.Certificate == source.file && config.APIKey == "" {
		config.Tenant = cmp.Or(config.Tenant, login.Tenant)
	}
	return config
}
