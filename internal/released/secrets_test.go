package released

import (
	"bytes"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/internal/terminal"
)

// TestMisplacedSecretsAreNotPrinted gives each program credentials where it expects a path or a
// name. It is here because this package links all four programs.
func TestMisplacedSecretsAreNotPrinted(t *testing.T) {
	const secret = "TOPSECRETTOPSECRET"
	const key = "-----BEGIN PRIVATE KEY-----\n" + secret + "/" + secret + "\n-----END PRIVATE KEY-----"
	values := []string{key, "# a login file\n" + key, "ciao1.9f3c." + secret, "ciao_key_" + secret, "ciao_metrics_" + secret, "ftp://ann:" + secret + "@127.0.0.1:1/a"}
	for _, line := range []string{
		"CIAO_CLIENT_CERT_FILE=% ciao whoami",
		"CIAO_CLIENT_CERT_FILE=% ciao whoami --controller 127.0.0.1:1",
		"CIAO_ADMIN_CLIENT_CERT_FILE=% ciao list nodes --controller 127.0.0.1:1",
		"CIAO_API_KEY=k CIAO_CA_CERT_FILE=% ciao whoami --controller 127.0.0.1:1",
		"CIAO_CLIENT_CERT=% ciao whoami",
		"CIAO_ADMIN_CLIENT_CERT=% bat --suite smoke",
		"CIAO_API_KEY=k CIAO_CA_CERT=% ciao whoami --controller 127.0.0.1:1",
		"CIAO_CONTEXT=% ciao whoami",
		"CIAO_CONTEXT=% ciao context list",
		"ciao %",
		"ciao login %",
		"ciao whoami --cert %",
		"ciao whoami --context %",
		"ciao whoami -o %",
		"ciao compose config -f %",
		"ciao store check %",
		"ciao run scheduler --config %",
		"CIAO_CONTROLLER=127.0.0.1:1 CIAO_ADMIN_CLIENT_CERT_FILE=% bat --suite smoke",
		"bat --list --suite %",
		"ccloudvm status %",
		"ccloudvm create %",
		"CIAO_TEMPLATES=% singlevm templates",
		"singlevm env --directory %",
	} {
		t.Run(line, func(t *testing.T) {
			t.Chdir(t.TempDir())
			withoutCluster(t)
			for _, value := range values {
				var words []string
				for word := range strings.FieldsSeq(line) {
					if name, setting, is := strings.Cut(word, "="); is {
						t.Setenv(name, strings.ReplaceAll(setting, "%", value))
					} else {
						words = append(words, strings.ReplaceAll(word, "%", value))
					}
				}
				var output bytes.Buffer
				programs[words[0]](t.Context(), words[1:], terminal.Streams{In: strings.NewReader(""), Out: &output, Err: &output})
				if t.Log(&output); strings.Contains(strings.ToUpper(output.String()), secret) {
					t.Errorf("it prints the secret of %q", value)
				}
			}
		})
	}
}
