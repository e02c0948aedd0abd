package client_test

import (
	"bytes"
	"encoding/binary"
	"os"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// newLogin returns a login of a new CA, for a tenant or for "admin".
func newLogin(t *testing.T, controller, tenant string) client.Login {
	t.Helper()
	authority, err := certs.NewAuthority("test", 0)
	require.NoError(t, err)
	pair, err := authority.Issue(certs.User("ann", tenant))
	require.NoError(t, err)
	text, err := pair.PEM()
	require.NoError(t, err)
	login, err := client.ReadLogin("new", bytes.NewReader(text))
	require.NoError(t, err)
	login.Cluster, login.Controller, login.CAs = "lab", controller, append(login.CAs, authority.Certificate)
	return login
}

func inUTF16(text string) (data []byte) {
	for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
		data = binary.LittleEndian.AppendUint16(data, unit)
	}
	return data
}

// The file is of version 1, and must never be written again. Its CA was discarded.
func TestLoginFileSurvivesWindowsAndMail(t *testing.T) {
	data, err := os.ReadFile("testdata/login-1.pem")
	require.NoError(t, err)
	file := string(data)
	lines := func(with string) string { return strings.ReplaceAll(file, "\n", with) }
	for name, text := range map[string]string{
		"as written":         file,
		"BOM and CRLF":       "\ufeff" + lines("\r\n"),
		"UTF-16":             string(inUTF16(lines("\r\n"))),
		"quoted in a reply":  "Hi Ann,\n\n> > " + lines("\n> > ") + "\nRegards: Bob",
		"indented, spaced":   lines(" \n\n\u00a0\t"),
		"in a Latin-1 mail":  "Gr\xfc\xdfe\r\n" + lines("\r\n"),
		"no final line feed": strings.TrimSpace(file),
	} {
		if login, err := client.ReadLogin(name, strings.NewReader(text)); err != nil || string(login.Encode()) != file {
			t.Errorf("%s: %v, %+v", name, err, login)
		}
	}
}

func TestBadLoginFiles(t *testing.T) {
	login := newLogin(t, "lab:8889", "t1")
	file := string(login.Encode())
	login.Key = newLogin(t, "", "t1").Key
	beforeKey, _, _ := strings.Cut(file, "-----BEGIN PRIVATE")
	for name, test := range map[string]struct{ text, says string }{
		"empty":         {"", "not a login file"},
		"no key":        {beforeKey, "not a login file"},
		"truncated":     {file[:len(file)-100], "damaged or incomplete"},
		"another key":   {string(login.Encode()), "damaged or incomplete"},
		"two in one":    {file + file, "a file of its own"},
		"newer version": {strings.Replace(file, "ciao-login: 1", "ciao-login: 2", 1), "upgrade ciao"},
		"huge":          {strings.Repeat(file, 1000), "too large"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := client.ReadLogin("ann.pem", strings.NewReader(test.text))
			wants(t, err, cluster.ErrInvalid, "ann.pem: ", test.says)
		})
	}
}
