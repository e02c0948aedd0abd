package cluster

import (
	_ "crypto/sha256" // package reference accepts only digests of linked hashes
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/distribution/reference"
)

// RegistryLogin is a tenant's login at a container registry. A tenant has one for each registry.
type RegistryLogin struct {
	ID       string    `json:"id"`
	Registry string    `json:"registry"` // as ParseRegistry returns it
	Tenant   string    `json:"tenant"`
	User     string    `json:"user,omitempty"`
	Version  uint64    `json:"version"` // counts its credentials from 1
	Sealed   []byte    `json:"sealed"`  // the encrypted Credentials
	Created  time.Time `json:"created"`
	Changed  time.Time `json:"changed"`
}

// Credentials authenticate to a registry, with a user and password or with an identity token.
type Credentials struct {
	User          string `json:"user,omitempty" doc:"the user name at the registry"`
	Password      string `json:"password,omitempty" doc:"the user's password or access token"`
	IdentityToken string `json:"identity_token,omitempty" doc:"an OAuth 2 refresh token, in place of a password"`
}

// Bounds of credentials. A password may be a cloud's token or key file of several KiB.
const (
	MaxLoginUser     = 256
	MaxLoginPassword = 16 << 10
)

// Validate checks credentials. Its error never quotes them.
func (c Credentials) Validate() error {
	var problems Problems
	problems.AddIf(c.User == "" && c.IdentityToken == "", "user", "is missing; give the user name at the registry")
	problems.AddIf(len(c.User) > MaxLoginUser || !utf8.ValidString(c.User) || strings.Contains(c.User, ":") || strings.ContainsFunc(c.User, unicode.IsControl),
		"user", "must be at most %d bytes of text, without colons or control characters", MaxLoginUser)
	problems.AddIf(c.Password == "" && c.IdentityToken == "", "password", "is empty; check the file or command that it comes from")
	problems.AddIf(c.Password != "" && c.IdentityToken != "", "password", "cannot be combined with identity_token; give one of them")
	secret := c.Password + c.IdentityToken
	problems.AddIf(len(secret) > MaxLoginPassword || !utf8.ValidString(secret) || strings.Contains(secret, "\x00"),
		"password", "must be at most %d KiB of UTF-8 text", MaxLoginPassword>>10)
	return problems.Err()
}

// DockerHub is the registry of image references that name none.
const DockerHub = "docker.io"

var dockerHubAliases = []string{"index.docker.io", "registry-1.docker.io", "registry.hub.docker.com", "hub.docker.com"}

func canonicalRegistry(host string) string {
	if host = strings.ToLower(host); slices.Contains(dockerHubAliases, host) {
		return DockerHub
	}
	return host
}

// ParseRegistry returns the HOST or HOST:PORT under which a login is stored. Like `docker login`,
// it ignores a scheme and a path.
func ParseRegistry(text string) (string, error) {
	if strings.Contains(text, "@") { // it may hold a password, so it is not quoted
		return "", fmt.Errorf("%w: the registry must not contain @; give only its host, such as ghcr.io", ErrInvalid)
	}
	host := strings.TrimPrefix(strings.TrimPrefix(strings.ToLower(text), "https://"), "http://")
	host, _, _ = strings.Cut(host, "/")
	named, err := reference.ParseNormalizedNamed(canonicalRegistry(host) + "/a/b")
	if port := (&url.URL{Host: host}).Port(); err == nil && port != "" {
		_, err = strconv.ParseUint(port, 10, 16)
	}
	if err != nil || reference.Domain(named) != canonicalRegistry(host) {
		return "", fmt.Errorf("%w: %.100q is not a registry; give its host as in an image's name, such as ghcr.io or registry.example:5000, or docker.io for Docker Hub", ErrInvalid, text)
	}
	return canonicalRegistry(host), nil
}

// Registry returns the registry that the instance's image is pulled from, as ParseRegistry spells
// it; empty if the image is never pulled.
func (i Instance) Registry() string {
	if !i.MayPull() {
		return ""
	}
	return RegistryOf(i.Spec.Image)
}

// MayPull reports whether the instance's node may pull its image from a registry.
func (i Instance) MayPull() bool {
	return i.Spec.Kind == KindContainer && i.Image == nil && i.Spec.Pull != PullNever
}

// RegistryOf returns the registry of an image reference; empty if the reference is invalid.
func RegistryOf(image string) string {
	named, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return ""
	}
	return canonicalRegistry(reference.Domain(named))
}

// LoginCommand is the command that stores a login, for messages.
func LoginCommand(registry string) string {
	return "`ciao create login " + registry + " --user NAME --password-stdin`"
}
