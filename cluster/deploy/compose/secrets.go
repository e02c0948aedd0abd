package compose

import (
	"bytes"
	"cmp"
	"fmt"
	"path"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config/machine"
)

func (t *translator) nameSecrets() {
	texts := map[string]string{}
	for _, secret := range t.Secrets {
		texts[secret.Name] = t.scoped(secret.Name)
	}
	t.secretNames = distinct(texts, maxName)
	for name, text := range texts {
		// A name that the user chose stays as it is, if a secret can have it.
		var problems cluster.Problems
		if problems.AddSecretName("", name); name == text && problems == nil {
			t.secretNames[name] = name
		}
	}
}

func (s *service) secrets() {
	// One entry over the limit is enough for validation to reject the list.
	for _, use := range s.Secrets[:min(len(s.Secrets), cluster.MaxWorkloadSecrets+1)] {
		k := s.key.at("secrets", use.Source)
		if _, defined := s.t.Secrets[use.Source]; !defined {
			s.t.undefined(k, "secrets", use.Source, sorted(s.t.Secrets))
			continue
		}
		target := cmp.Or(use.Target, use.Source)
		if !path.IsAbs(target) {
			target = path.Join(cluster.SecretsDirectory, target)
		}
		s.addSecret(s.t.useSecret(use.Source), path.Clean(target), k)
	}
}

// useSecret makes the project supply a top-level secret, and returns its name in the cluster.
func (t *translator) useSecret(source string) string {
	secret := t.Secrets[source]
	name, at := t.secretNames[secret.Name], key{"secrets", source}
	switch first := t.use("secrets", source); {
	case bool(secret.External):
		t.needs("secret", name, at)
	case first:
		t.addSecret(name, t.content(types.FileObjectConfig(secret), at, cluster.MaxSecretBytes), secret.File != "", at)
	}
	return name
}

func (t *translator) addSecret(name string, value []byte, fromFile bool, at key) {
	switch n := slices.IndexFunc(t.out.Secrets, func(s Secret) bool { return s.Name == name }); {
	case !machine.IsWithheld(value) && bytes.Contains(value, []byte(cluster.Withheld)):
		t.refuse(at, withheldElsewhere)
	case n < 0:
		secret := Secret{Place: t.locate(at).String(), Name: name, Value: value, FromFile: fromFile, Withheld: machine.IsWithheld(value)}
		t.out.Secrets = append(t.out.Secrets, secret)
	case !slices.Equal(t.out.Secrets[n].Value, value):
		t.refuse(at, "has the name of the secret at %s; rename one of the two", t.out.Secrets[n].Place)
	}
}

func (s *service) addSecret(name, target string, k key) {
	if !slices.Contains(s.spec.Secrets, name) {
		s.from("secrets", len(s.spec.Secrets), k)
		s.spec.Secrets = append(s.spec.Secrets, name)
	}
	if s.spec.SecretTargets == nil {
		s.spec.SecretTargets = map[string]string{}
	}
	s.spec.SecretTargets[target] = name
}

// content returns the bytes of a secret or config.
func (t *translator) content(object types.FileObjectConfig, at key, limit int64) []byte {
	if object.File != "" {
		data, err := t.readFile(object.File, limit)
		if err != nil {
			t.refuse(at.at("file"), "%s", err)
		}
		if !t.inProject(object.File) && len(data) > 0 {
			t.note(at.at("file"), t.hostName(object.File), uploadedFromOutside)
		}
		return data
	}
	if _, set := t.Environment[object.Environment]; object.Environment != "" && object.Content == "" && !set {
		t.refuse(at.at("environment"), "the variable %s is not set; set it in %s", object.Environment, t.whereToSet())
	}
	if int64(len(object.Content)) > limit {
		t.refuse(at, "has more than %d KiB; mount it as a file instead", limit>>10)
		return nil
	}
	return []byte(object.Content)
}

// configs adds the configs that have their content in the project. Those with a file are mounts.
func (s *service) configs() {
	for _, use := range s.Configs {
		if len(s.spec.Files) > cluster.MaxFiles { // which validation refuses
			return
		}
		k, at := s.key.at("configs", use.Source), key{"configs", use.Source}
		config, defined := s.t.Configs[use.Source]
		switch s.t.use("configs", use.Source); {
		case !defined:
			s.t.undefined(k, "configs", use.Source, sorted(s.t.Configs))
		case config.File != "" && use.Mode != nil:
			s.t.note(k.at("mode"), "configs.mode", "ignored for a config with file, as by Docker Compose; change the mode of the file")
		case config.File == "" && !bool(config.External):
			mode := fmt.Sprintf("%04o", int64(*cmp.Or(use.Mode, new(types.FileMode(0o444))))&0o777)
			s.addFile(configTarget(use), s.t.content(types.FileObjectConfig(config), at, cluster.MaxFileBytes), mode, k)
		}
	}
}

func configTarget(use types.ServiceConfigObjConfig) string {
	return path.Join("/", cmp.Or(use.Target, use.Source))
}

func (s *service) addFile(target string, data []byte, mode string, k key) {
	file := cluster.File{Target: target, Mode: mode}
	file.SetBytes(data)
	s.from("files", len(s.spec.Files), k)
	s.spec.Files = append(s.spec.Files, file)
}
