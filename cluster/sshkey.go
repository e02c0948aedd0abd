package cluster

import (
	"fmt"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"
)

// SSHKey is a tenant's public key for logins to its virtual machines.
type SSHKey struct {
	ID     string `json:"id"`
	Tenant string `json:"tenant"`
	Name   string `json:"name"` // unique among the tenant's keys
	// a line of authorized_keys (sshd(8)), without options
	Key string `json:"key"`
	// SHA256:…, as ssh-keygen(1) shows it; unique among the tenant's keys
	Fingerprint string    `json:"fingerprint"`
	Created     time.Time `json:"created"`
}

// MaxTenantSSHKeys is how many keys a tenant can keep.
const MaxTenantSSHKeys = 50

// ParseSSHKey reads a file with one public key and returns the line with the key and its comment.
// All errors are ErrInvalid. They never repeat the content, because it may be a secret.
func ParseSSHKey(content string) (line, fingerprint string, err error) {
	if strings.Contains(content, "PRIVATE KEY") || strings.Contains(content, "PuTTY-User-Key-File") {
		return "", "", fmt.Errorf("%w: that is a private key, which you must not share; use the public key, in the file that ends in .pub", ErrInvalid)
	}
	if len(content) > maxSSHKey {
		return "", "", fmt.Errorf("%w: a public key has at most %d bytes", ErrInvalid, maxSSHKey)
	}
	// a byte-order mark, as Windows editors write it
	content = strings.TrimPrefix(content, "\ufeff")
	key, comment, options, rest, err := ssh.ParseAuthorizedKey([]byte(content))
	switch {
	case err != nil && strings.Contains(content, "BEGIN SSH2 PUBLIC KEY"):
		return "", "", fmt.Errorf("%w: the key is in PuTTY's format; convert it with `ssh-keygen -i -f FILE`", ErrInvalid)
	case err != nil && strings.Contains(content, "AAAA"): // every key begins so
		return "", "", fmt.Errorf("%w: the key is cut off or broken into lines; copy it again, as one line that begins with its type, such as ssh-ed25519", ErrInvalid)
	case err != nil:
		return "", "", fmt.Errorf("%w: that is not a public key; give a file such as ~/.ssh/id_ed25519.pub, which ssh-keygen creates", ErrInvalid)
	case len(options) > 0:
		return "", "", fmt.Errorf("%w: the key has options before it; remove them", ErrInvalid)
	case another(rest):
		return "", "", fmt.Errorf("%w: there is more than one key; add each under its own name", ErrInvalid)
	}
	line = strings.TrimSpace(string(ssh.MarshalAuthorizedKey(key)))
	if !sshKey.MatchString(line) {
		return "", "", fmt.Errorf("%w: keys of type %s are not supported; use ssh-ed25519, ecdsa or ssh-rsa", ErrInvalid, key.Type())
	}
	line = strings.Join(append(strings.Fields(line), strings.Fields(strings.ToValidUTF8(comment, "?"))...), " ")
	if !sshKey.MatchString(line) {
		return "", "", fmt.Errorf("%w: the key's comment contains control characters; change or remove it", ErrInvalid)
	}
	return line, ssh.FingerprintSHA256(key), nil
}

func another(rest []byte) bool {
	_, _, _, _, err := ssh.ParseAuthorizedKey(rest)
	return err == nil
}
