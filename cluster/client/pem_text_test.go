package client_test

import (
	"encoding/base64"
	"regexp"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
)

// asVariables returns a file in the forms in which people and CI systems put it into a variable.
func asVariables(file string) map[string]string {
	lines := func(with string) string { return strings.ReplaceAll(file, "\n", with) }
	encoded := base64.StdEncoding.EncodeToString([]byte(file))
	wrapped := func(with string) string { return regexp.MustCompile(`.{76}`).ReplaceAllString(encoded, "${0}"+with) }
	return map[string]string{
		"trimmed":                strings.TrimSpace(file),
		"CRLF":                   lines("\r\n"),
		"escaped":                lines(`\n`),
		"JSON":                   `"` + lines(`\r\n`) + `"`,
		"quoted":                 "'" + file + "'",
		"spaces":                 lines(" "),
		"joined":                 lines(""),
		"base64":                 encoded,
		"base64 without padding": strings.TrimRight(encoded, "="),
		"base64 in lines":        wrapped("\r\n"),
		"base64 with spaces":     wrapped(" "),
		"base64, escaped":        wrapped(`\n`),
		"base64 of UTF-16":       base64.StdEncoding.EncodeToString(inUTF16(lines("\r\n"))),
	}
}

// in adds an environment of names and values to a selection.
func in(s client.Selection, pairs ...string) client.Selection {
	values := map[string]string{}
	for i := 0; i < len(pairs); i += 2 {
		values[pairs[i]], s.Environ = pairs[i+1], append(s.Environ, pairs[i]+"="+pairs[i+1])
	}
	s.Getenv = func(name string) string { return values[name] }
	return s
}

func connect(s client.Selection) error {
	config, err := client.Lookup(s)
	if err == nil {
		_, err = client.New(config)
	}
	return err
}

func TestTextSurvivesVariables(t *testing.T) {
	login := newLogin(t, "ciao-controller:8889", "t1")
	login.Learned, login.Tenant, login.TenantName = "a:1,b:1", "t1", "blue"
	file := string(login.Encode())
	for name, text := range asVariables(file) {
		if got, err := client.ReadLogin(name, strings.NewReader(text)); err != nil || string(got.Encode()) != file {
			t.Errorf("%s: %v, %+v", name, err, got)
		}
	}
	for name, text := range asVariables(file[strings.LastIndex(file, "-----BEGIN"):]) {
		if secure, err := (client.Config{Anonymous: true, CAText: text}).TLS(); err != nil || secure.RootCAs == nil {
			t.Errorf("the CA, %s: %v", name, err)
		}
	}
}

func TestMisplacedTextIsRefusedAndNotQuoted(t *testing.T) {
	for form, text := range asVariables(string(newLogin(t, "lab:1", "t1").Encode())) {
		for _, pairs := range [][]string{
			{client.EnvContext, text},
			{client.EnvClientCert, text},
			{client.EnvClientCertText, text[:len(text)*9/10]},
			{client.EnvController, text, client.EnvAPIKey, "k"},
			{client.EnvAPIKey, text, client.EnvController, "lab"},
			{client.EnvCA, text, client.EnvClientCertText, text},
			{client.EnvTenant, text, client.EnvClientCertText, text},
		} {
			if err := connect(in(client.Selection{}, pairs...)); err == nil || regexp.MustCompile(`[\w+/]{40}`).MatchString(err.Error()) {
				t.Errorf("%s in %s: %v", form, pairs[0], err)
			}
		}
	}
}

func TestLookupOfText(t *testing.T) {
	login := newLogin(t, "ci:1", "t1")
	login.Tenant = "t1"
	user, admin := string(login.Encode()), string(newLogin(t, "ops:1", "admin").Encode())
	type selection = client.Selection
	type config = client.Config
	both := []string{client.EnvClientCertText, user, client.EnvAdminCertText, admin}
	for name, test := range map[string]struct {
		selection
		want config
	}{
		"a login":           {in(selection{}, both...), config{Controller: "ci:1", CertificateText: user, CAText: user, Tenant: "t1"}},
		"an operator's":     {in(selection{Operator: true}, both...), config{Controller: "ops:1", CertificateText: admin, CAText: admin, Operator: true}},
		"the other role's":  {in(selection{}, both[2:]...), config{Controller: "ops:1"}},
		"another address":   {in(selection{Controller: "b"}, both...), config{Controller: "b", CertificateText: user, CAText: user, Tenant: "t1"}},
		"files over text":   {in(selection{Certificate: "u", CA: "c"}, client.EnvClientCertText, user, client.EnvCAText, "x"), config{Certificate: "u", CA: "c"}},
		"text over a key":   {in(selection{CertificateText: admin}, client.EnvAPIKey, "k"), config{Controller: "ops:1", CertificateText: admin, CAText: admin}},
		"an empty key":      {in(selection{Controller: "a"}, client.EnvAPIKey, ""), config{Controller: "a"}},
		"a key over text":   {in(selection{APIKey: "k"}, both...), config{APIKey: "k"}},
		"a key, empty text": {in(selection{}, client.EnvAPIKey, "k", client.EnvCAText, "x", client.EnvClientCertText, ""), config{APIKey: "k", CAText: "x"}},
	} {
		got, err := client.Lookup(test.selection)
		if got.Origin = ""; err != nil || got != test.want {
			t.Errorf("%s: %v, %+v", name, err, got)
		}
	}
	for says, s := range map[string]selection{
		"CIAO_CLIENT_CERT is set but empty":       in(selection{}, client.EnvClientCertText, "\n"),
		"CIAO_ADMIN_CLIENT_CERT is set but empty": in(selection{Operator: true}, client.EnvAdminCertText, "", client.EnvClientCertText, user),
		"CIAO_API_KEY is set but empty":           in(selection{Strict: true}, client.EnvAPIKey, "", client.EnvClientCertText, user),
		"CIAO_CLIENT_CERT_FILE is set but empty":  in(selection{Strict: true}, client.EnvClientCert, ""),
		"and CIAO_CLIENT_CERT_FILE are set":       in(selection{}, client.EnvClientCertText, user, client.EnvClientCert, "u"),
		"and CIAO_CLIENT_CERT are set":            in(selection{}, client.EnvClientCertText, user, client.EnvContext, "prod"),
		"both as a file and as text":              in(selection{Certificate: "u", CertificateText: user}),
		"a path belongs in":                       in(selection{}, client.EnvClientCertText, "ci.pem"),
		"has no controller address":               in(selection{}, client.EnvClientCertText, user[strings.Index(user, "-----"):]),
		"has no complete certificate":             in(selection{}, client.EnvClientCertText, user, client.EnvCAText, "$(CA)"),
	} {
		wants(t, connect(s), cluster.ErrInvalid, says)
	}
}
