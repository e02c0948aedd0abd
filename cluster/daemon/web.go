package daemon

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/ingress/weblink"
	"github.com/ciaocloud/ciao/cluster/install/supervise"
	"github.com/ciaocloud/ciao/cluster/web"
	"github.com/ciaocloud/ciao/cluster/web/login"
	"github.com/ciaocloud/ciao/internal/textfile"
)

// runWeb reads all its files and binds its port first, because it then stops being root.
func runWeb(ctx context.Context, e Environment) error {
	logger, settings := e.logger(), e.Config.Web
	switch {
	case settings.Listen == "":
		return fmt.Errorf("%w: the web daemon is disabled; set web.listen and web.url in the cluster file, or use `ciao web` for yourself", cluster.ErrInvalid)
	case e.Config.Controller.Address == "":
		return fmt.Errorf("%w: set controller.address in the cluster file to the controller's HOST:%d", cluster.ErrInvalid, config.APIPort)
	}
	if _, err := os.Stat(e.Config.PKI.CAFile()); err != nil {
		return fmt.Errorf("%w; copy ca.pem from the controller's machine into pki.directory", err)
	}
	var parts []part
	if os.Getenv(supervise.Mark) != "" { // only a supervisor can restart it as root
		parts = append(parts, e.untilNewAuthority())
	}
	access := e.apiClient()
	access.Anonymous = true
	anonymous, err := client.New(access)
	if err != nil {
		return err
	}
	defer anonymous.Close()
	site, err := web.New(web.Config{Version: e.Version, Logger: logger})
	if err != nil {
		return err
	}
	defer site.Close()
	provider, err := e.oidcProvider()
	if err != nil {
		return err
	}
	gate, err := login.NewSessions(site, login.Config{Web: settings, Client: anonymous, Provider: provider, Logger: logger})
	if err != nil {
		return err
	}
	server := login.Server{Handler: site.Handler(gate.Wrap), Proxies: settings.ProxyPrefixes(), Logger: logger}
	if settings.OnIngress() {
		server.Handler = weblink.Handler(server.Handler)
	}
	if settings.Certificate != "" {
		certificate, err := openWebCertificate(settings, logger)
		if err != nil {
			return err
		}
		defer certificate.close()
		server.Certificate = certificate.get
		if os.Geteuid() == 0 && os.Getenv(supervise.Mark) != "" {
			parts = append(parts, certificate.restartToRenew)
		}
	}
	listener, err := e.webListener(ctx)
	if err != nil {
		return err
	}
	defer listener.Close()
	if err := dropRoot(webAccount, ""); err != nil {
		return err
	}
	if warning := e.Config.WebWarning(); warning != "" {
		logger.Warn(warning)
	}
	logger.Info("serving the web UI", "url", settings.URL, "listen", listener.Addr().String(), "uid", os.Geteuid(), "version", e.Version)
	return together(ctx, append(parts, func(ctx context.Context) error { return server.Serve(ctx, listener) })...)
}

// oidcProvider reads the files of web.oidc. It returns nil without an issuer.
func (e Environment) oidcProvider() (*login.Provider, error) {
	settings := e.Config.Web
	if settings.OIDC.Issuer == "" {
		return nil, nil
	}
	var secret string
	if file := settings.OIDC.ClientSecretFile; file != "" {
		data, err := readSmall(file)
		if err == nil {
			secret, err = textfile.Decode(data)
		}
		if err != nil {
			return nil, fmt.Errorf("web.oidc.client_secret_file: %w", err)
		}
		if secret = strings.TrimSpace(secret); secret == "" || strings.Contains(secret, "\n") {
			return nil, fmt.Errorf("%w: web.oidc.client_secret_file: %s must have one line with the secret", cluster.ErrInvalid, file)
		}
	}
	transport, err := e.issuerTransport()
	if err != nil {
		return nil, err
	}
	return login.NewProvider(settings, secret, transport), nil
}
