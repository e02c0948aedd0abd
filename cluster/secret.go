package cluster

import (
	"fmt"
	"regexp"
	"slices"
	"time"
)

// Secret is a value that only instances can read.
type Secret struct {
	ID      string    `json:"id"`
	Name    string    `json:"name"` // also the name of its file in SecretsDirectory
	Tenant  string    `json:"tenant"`
	Project string    `json:"project,omitempty"` // that created it
	Version uint64    `json:"version"`           // counts its values from 1
	Sealed  []byte    `json:"sealed"`            // the encrypted value
	Created time.Time `json:"created"`
	Changed time.Time `json:"changed"`
}

// SecretsDirectory is where an instance finds its secrets.
const SecretsDirectory = "/run/secrets"

// Bounds of secrets.
const (
	MaxSecretBytes     = 64 << 10
	MaxWorkloadSecrets = 32
)

// Unlike other names it may have underscores, dots and capitals, because programs expect certain
// file names.
var secretName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_.-]{0,62}$`)

// AddSecretName adds a problem if a secret cannot have the name.
func (p *Problems) AddSecretName(path, name string) {
	p.AddIf(!secretName.MatchString(name) || ValidID(name), path,
		"%.70q is not the name of a secret; use at most 63 letters, digits, dots, hyphens and underscores, and begin with a letter or digit", name)
}

func (o Options) validateSecrets(problems *Problems) {
	if len(o.Secrets) > MaxWorkloadSecrets {
		problems.Add("secrets", "must be at most %d", MaxWorkloadSecrets)
		return
	}
	for n, name := range o.Secrets {
		at := fmt.Sprintf("secrets[%d]", n)
		problems.AddSecretName(at, name)
		problems.AddIf(slices.Contains(o.Secrets[:n], name), at, "%.70q is listed twice; remove one", name)
	}
}
