// Package loginfile creates login files, whose private key never reaches the controller, and reads
// certificate files.
package loginfile

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/statefile"
	"github.com/ciaocloud/ciao/internal/terminal"
	"github.com/ciaocloud/ciao/internal/textfile"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// Created describes a login file that was just written.
type Created struct {
	Name        string    `json:"name"`
	User        string    `json:"user,omitempty"`
	File        string    `json:"file"`
	Controller  string    `json:"controller"`
	Tenants     []string  `json:"tenants"`
	TenantNames []string  `json:"tenant_names"`
	Serial      string    `json:"serial"`
	Expires     time.Time `json:"expires"`
}

// Create issues a certificate and writes its login file. address may be empty. It creates the file
// first, so that no certificate is issued that cannot be saved.
func Create(ctx context.Context, c *client.Client, request api.CreateCertificate, name, address string) (Created, error) {
	file, err := statefile.CreatePrivate(name)
	if errors.Is(err, fs.ErrExist) {
		return Created{}, fmt.Errorf("%s %w; choose a new file with --file", name, cluster.ErrExists)
	}
	if err != nil {
		return Created{}, err
	}
	login, issued, err := issueLogin(ctx, c, request, address)
	if err == nil {
		_, err = file.Write(login.Encode())
	}
	if err = terminal.Also(err, file.Close()); err != nil {
		return Created{}, terminal.Also(err, os.Remove(name))
	}
	return Created{
		Name:        issued.Name,
		User:        issued.User,
		File:        name,
		Controller:  login.Controller,
		Tenants:     issued.Tenants,
		TenantNames: append([]string{}, issued.TenantNames...),
		Serial:      issued.Serial,
		Expires:     issued.Expires,
	}, nil
}

// issueLogin generates a key here and has its certificate signed. address may be empty.
func issueLogin(ctx context.Context, c *client.Client, request api.CreateCertificate, address string) (login client.Login, issued api.Certificate, err error) {
	chain, err := c.ServerChain(ctx)
	if err != nil {
		return login, issued, err
	}
	server := chain[0]
	if address != "" {
		if address, err = checkAddress(server, address); err != nil {
			return login, issued, err
		}
	}
	key, err := certs.NewKey()
	if err != nil {
		return login, issued, err
	}
	csr, err := certs.NewRequest(key)
	if err != nil {
		return login, issued, err
	}
	request.Request = string(csr)
	if issued, err = c.CreateCertificate(ctx, request); err != nil {
		return login, issued, err
	}
	login = client.Login{
		Cluster:    issued.Cluster,
		Controller: cmp.Or(address, defaultAddress(server, c.Address(), issued.Controller)),
		TenantName: strings.Join(issued.TenantNames, ","),
		Key:        &pem.Block{Type: "PRIVATE KEY"},
		CAs:        chain[len(chain)-1:],
	}
	login.Learn(c, login.Controller)
	if login.Key.Bytes, err = x509.MarshalPKCS8PrivateKey(key); err == nil {
		err = login.Adopt(issued)
	}
	return login, issued, err
}

// checkAddress returns host:port if the API's certificate is valid for the host.
func checkAddress(server *x509.Certificate, address string) (string, error) {
	if strings.Contains(address, ",") {
		return "", terminal.Usage("--address takes one address; the login file lists the other controllers by itself")
	}
	base, err := client.Config{Controller: address, Origin: "--address"}.URL()
	if err != nil {
		return "", err
	}
	if host := base.Hostname(); server.VerifyHostname(host) != nil {
		return "", terminal.Usage("the API's certificate is valid only for %s; choose one of these, or first repeat the cluster's setup command, such as `ciao init`, with --api-name %s",
			strings.Join(client.NamesOf(server), ", "), host)
	}
	return base.Host, nil
}

// defaultAddress is the address that the operator uses, which is known to work. If that is
// localhost, on the controller's machine or through a tunnel, the cluster's own is better.
func defaultAddress(server *x509.Certificate, used, configured string) string {
	switch hostOf(used) {
	case "localhost", "127.0.0.1", "::1":
		if configured != "" && server.VerifyHostname(hostOf(configured)) == nil {
			return configured
		}
	}
	return used
}

func hostOf(address string) string { return (&url.URL{Host: address}).Hostname() }

// ReadCertificates reads all certificates of a PEM file, at least one.
func ReadCertificates(file string) ([]*x509.Certificate, error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	if text, err := textfile.Decode(data); err == nil {
		data = []byte(text)
	}
	found, err := certs.ParseCertificates(data)
	if err != nil {
		return nil, terminal.Usage("%s is not a certificate file (%w)", file, err)
	}
	return found, nil
}
