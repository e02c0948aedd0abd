package cluster

import (
	"errors"
	"strings"
	"testing"
)

const testKey = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIM1b9APNZdHfq+0wN+Qm9lnqYSbPpK7h13Iheh5Qq4O5"

func TestParseSSHKey(t *testing.T) {
	for name, content := range map[string]string{
		"a line":               testKey + " me@home",
		"with an end":          testKey + " me@home\n",
		"between comments":     "# mine\n\n" + testKey + "  me@home\r\n\n",
		"not a key behind it":  testKey + " me@home\n# the end\n",
		"more than one blank ": testKey + "   me@home",
	} {
		line, fingerprint, err := ParseSSHKey(content)
		if err != nil || line != testKey+" me@home" || !strings.HasPrefix(fingerprint, "SHA256:") || len(fingerprint) != 50 {
			t.Errorf("%s: %q, %q, %v", name, line, fingerprint, err)
		}
	}
	if line, _, err := ParseSSHKey(testKey + " Jürgen’s laptop 🦊\n"); line != testKey+" Jürgen’s laptop 🦊" || err != nil {
		t.Errorf("with a comment in any language: %q, %v", line, err)
	}
	if line, _, err := ParseSSHKey(testKey); line != testKey || err != nil {
		t.Errorf("without a comment: %q, %v", line, err)
	}
	for comment, want := range map[string]string{
		"zoé@büro": "zoé@büro", "Zoë's key – 家": "Zoë's key – 家", "caf\xe9": "caf?", // ISO 8859-1
	} {
		line, _, err := ParseSSHKey("\ufeff" + testKey + " " + comment + "\r\n")
		var problems Problems
		problems.AddSSHKeys("ssh_keys", []string{line})
		if err != nil || line != testKey+" "+want || problems.Err() != nil {
			t.Errorf("the comment %q: %q, %v, %v", comment, line, err, problems.Err())
		}
	}
	for name, test := range map[string]struct{ content, says string }{
		"nothing":            {"", "not a public key"},
		"some text":          {"ssh-ed25519 secret", "ssh-keygen"},
		"private":            {"-----BEGIN OPENSSH PRIVATE KEY-----\nsecret\n-----END OPENSSH PRIVATE KEY-----\n", "private key"},
		"PuTTY's private":    {"PuTTY-User-Key-File-3: ssh-ed25519\nsecret\n", "private key"},
		"PuTTY's public":     {"---- BEGIN SSH2 PUBLIC KEY ----\nsecret\n---- END SSH2 PUBLIC KEY ----\n", "ssh-keygen -i"},
		"wrapped":            {testKey[:40] + "\n" + testKey[40:], "broken into lines"},
		"with options":       {`command="secret" ` + testKey, "options"},
		"two":                {testKey + "\n" + testKey + "\n", "more than one"},
		"too long":           {testKey + strings.Repeat(" secret", 2000), "at most"},
		"control characters": {testKey + " \x1b[2Jsecret", "comment"},
	} {
		_, _, err := ParseSSHKey(test.content)
		if !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), test.says) {
			t.Errorf("%s: %v, want it to say %q", name, err, test.says)
		}
		if err != nil && strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: the error repeats it: %v", name, err)
		}
	}
}
