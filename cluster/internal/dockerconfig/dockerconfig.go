// Package dockerconfig reads the registry logins that the docker command has stored.
package dockerconfig

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/redact"
	"github.com/ciaocloud/ciao/internal/textfile"
)

// dockerConfig is the part of the docker command's config.json that says where credentials are.
type dockerConfig struct {
	Auths       map[string]dockerAuth
	CredsStore  string            // the default credential helper
	CredHelpers map[string]string // by registry
}

type dockerAuth struct {
	Auth                              string // USER:PASSWORD in base64
	Username, Password, IdentityToken string
}

// dockerHubServer is the name under which the docker command stores Docker Hub's credentials.
const dockerHubServer = "https://index.docker.io/v1/"

// helperTimeout leaves the user time to unlock a keychain.
const helperTimeout = 2 * time.Minute

// Credentials finds a registry's credentials where the docker command does: with the
// registry's own credential helper, with the default one, or in config.json.
func Credentials(ctx context.Context, registry string, note func(string)) (none cluster.Credentials, err error) {
	home, _ := os.UserHomeDir() // without one, the file is reported as missing
	path := filepath.Join(cmp.Or(os.Getenv("DOCKER_CONFIG"), filepath.Join(home, ".docker")), "config.json")
	config, err := readDockerConfig(path)
	if err != nil {
		return none, err
	}
	helper, servers, own := config.CredsStore, serversOf(registry, config.Auths), false
	for _, server := range serversOf(registry, config.CredHelpers) {
		if name, found := config.CredHelpers[server]; found {
			helper, servers, own = name, []string{server}, name != ""
			break
		}
	}
	for _, server := range servers {
		credentials, err := askCredentialHelper(ctx, helper, server)
		if err != nil {
			return none, err
		}
		if credentials != none {
			if own {
				note(fmt.Sprintf("docker-credential-%s may issue tokens that expire. If so, repeat this command before then.", helper))
			}
			return credentials, nil
		}
	}
	for _, server := range serversOf(registry, config.Auths) {
		if credentials := config.Auths[server].credentials(); credentials.Password+credentials.IdentityToken != "" {
			return credentials, nil
		}
	}
	return none, fmt.Errorf("%w: Docker has no credentials for %s in %s; run `docker login %[2]s`, or use --user and --password-stdin", cluster.ErrNotFound, registry, path)
}

func readDockerConfig(path string) (config dockerConfig, err error) {
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return config, nil
	}
	if err != nil {
		return config, fmt.Errorf("%w: read Docker's configuration: %w", cluster.ErrInvalid, err)
	}
	// The decoders' errors could quote a password.
	if text, err := textfile.Decode(data); err != nil || strings.TrimSpace(text) != "" && json.Unmarshal([]byte(text), &config) != nil {
		return config, fmt.Errorf("%w: %s is not a valid configuration of Docker; repair it, or use --user and --password-stdin", cluster.ErrInvalid, path)
	}
	return config, nil
}

// serversOf lists a registry's usual name in Docker's configuration, and then the keys that spell
// it in another way, such as a URL.
func serversOf[V any](registry string, entries map[string]V) []string {
	servers := []string{registry}
	if registry == cluster.DockerHub {
		servers[0] = dockerHubServer
	}
	for _, key := range slices.Sorted(maps.Keys(entries)) {
		// Docker Desktop keeps the tokens of its own session below Docker Hub's name.
		desktop := strings.HasPrefix(key, dockerHubServer)
		if parsed, _ := cluster.ParseRegistry(key); parsed == registry && key != servers[0] && !desktop {
			servers = append(servers, key)
		}
	}
	return servers
}

func (a dockerAuth) credentials() cluster.Credentials {
	if pair, err := base64.StdEncoding.DecodeString(a.Auth); err == nil && len(pair) > 0 {
		a.Username, a.Password, _ = strings.Cut(strings.TrimRight(string(pair), "\x00"), ":")
	}
	if a.IdentityToken != "" {
		a.Password = ""
	}
	return cluster.Credentials{User: a.Username, Password: a.Password, IdentityToken: a.IdentityToken}
}

// askCredentialHelper speaks the protocol of github.com/docker/docker-credential-helpers. The
// result is zero if there is no helper, or if it has nothing for the server.
func askCredentialHelper(ctx context.Context, helper, server string) (none cluster.Credentials, err error) {
	if helper == "" {
		return none, nil
	}
	ctx, cancel := context.WithTimeout(ctx, helperTimeout)
	defer cancel()
	program := "docker-credential-" + helper
	command := exec.CommandContext(ctx, program, "get")
	command.Env = redact.Credentials(os.Environ())
	command.Stdin, command.WaitDelay = strings.NewReader(server), time.Second
	output, err := command.Output()
	var answer struct{ Username, Secret string }
	var exit *exec.ExitError
	switch isAnswer := json.Unmarshal(output, &answer) == nil; {
	case err == nil && isAnswer && answer.Secret == "", strings.Contains(string(output), "credentials not found in native keychain"):
		return none, nil
	case err == nil && isAnswer && answer.Username == "<token>":
		return cluster.Credentials{IdentityToken: answer.Secret}, nil
	case err == nil && isAnswer:
		return cluster.Credentials{User: answer.Username, Password: answer.Secret}, nil
	case err == nil:
		err = errors.New("its answer is not JSON")
	case errors.As(err, &exit) && !isAnswer: // helpers print their errors to standard output
		err = fmt.Errorf("%w: %.200q", err, strings.TrimSpace(string(output)+string(exit.Stderr)))
	}
	return none, fmt.Errorf("%w: Docker's credential helper %q failed: %w; repair it, or use --user and --password-stdin", cluster.ErrInvalid, program, err)
}
