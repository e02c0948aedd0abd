package cluster

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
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
var secretName = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9_.-]{0,62}$`)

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

// SecretFile is a place where an instance finds a secret.
type SecretFile struct {
	Secret string // its name
	Target string // absolute path in the instance
	// Entry is its path relative to SecretsDirectory; empty if it is elsewhere. /var/run is usually
	// a link to /run, so a target below /var/run/secrets has one, too.
	Entry string
	// Mounted means that it needs a mount of its own, beside that of SecretsDirectory.
	Mounted bool
}

// SecretFiles lists the places of the secrets: first of those without a target, then the targets
// in sorted order.
func (o Options) SecretFiles() (files []SecretFile) {
	targeted := slices.Collect(maps.Values(o.SecretTargets))
	for _, name := range o.Secrets {
		if !slices.Contains(targeted, name) {
			files = append(files, SecretFile{Secret: name, Target: SecretsDirectory + "/" + name, Entry: name})
		}
	}
	for _, target := range slices.Sorted(maps.Keys(o.SecretTargets)) {
		file := SecretFile{Secret: o.SecretTargets[target], Target: target, Mounted: !within(target, SecretsDirectory)}
		if entry, inside := strings.CutPrefix(strings.TrimPrefix(target, "/var"), SecretsDirectory+"/"); inside {
			file.Entry = entry
		}
		files = append(files, file)
	}
	return files
}

func (s WorkloadSpec) validateSecretTargets(problems *Problems) {
	switch {
	case len(s.SecretTargets) == 0 || len(s.Secrets) > MaxWorkloadSecrets:
		return
	case s.Kind == KindVM:
		problems.Add("secret_targets", "is for containers and processes; a virtual machine finds its secrets in %s", SecretsDirectory)
		return
	case len(s.SecretTargets) > MaxWorkloadSecrets:
		problems.Add("secret_targets", "must be at most %d", MaxWorkloadSecrets)
		return
	}
	var entries, others []File // the places so far, inside and outside SecretsDirectory
	for _, file := range s.SecretFiles() {
		problem := filePathProblem(file.Target)
		switch {
		case problem != "":
		case !slices.Contains(s.Secrets, file.Secret):
			problem = fmt.Sprintf("%.70q is not one of the workload's secrets; add it to secrets", file.Secret)
		case file.Entry != "":
			entry := File{Target: SecretsDirectory + "/" + file.Entry}
			problem, entries = fileCollision(entry.Target, entries), append(entries, entry)
		default:
			problem, others = s.fileTargetProblem(file.Target, slices.Concat(s.Files, others)), append(others, File{Target: file.Target})
		}
		if _, targeted := s.SecretTargets[file.Target]; targeted && problem != "" {
			problems.Add("secret_targets", "%s", problem)
		}
	}
}
