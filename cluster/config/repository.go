package config

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/internal/textfile"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// Repository is an entry of a manifest's repositories, with the content of the files that it names.
type Repository struct {
	// up to 50 lower-case letters, digits and hyphens; required
	Name string `yaml:"name"`
	// `s3:https://HOST/BUCKET[/PATH]`, which cannot be changed later; required
	Address string `yaml:"address"`
	// when backups run, as in a job's `schedule`; without one, they run only on request
	Schedule string `yaml:"schedule"`
	// IANA time zone of `schedule` and `keep`; UTC by default
	TimeZone string `yaml:"time_zone"`
	// which backups are kept, such as `{daily: 7, weekly: 4}`; all by default
	Keep cluster.Retention `yaml:"keep" want:"a mapping, such as {daily: 7, weekly: 4}"`

	// Each is nil if the entry names no such file.
	Password    *string        `yaml:"-"`
	Credentials *S3Credentials `yaml:"-"`
	CA          *string        `yaml:"-"`
}

type repositoryFile struct {
	Repository
	// file with the password that encrypts the backups; the stored password by default
	PasswordFile string `yaml:"password_file"`
	// env file with `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`; the stored credentials by
	// default
	CredentialsFile string `yaml:"credentials_file"`
	// CA certificate file for the S3 server; the stored certificate by default
	CAFile string `yaml:"ca_file"`
}

// InRepository prefixes err with the file and line of a key of Repositories[n]. The key may be
// empty.
func (f *Files) InRepository(n int, key string, err error) error {
	return in(f.repositories, n, key, err)
}

// repository leaves the address, schedule and retention to the controller's check.
func (r *reading) repository(file repositoryFile, in part) {
	if len(r.malformed) > 0 || r.stopped() {
		return
	}
	problems := r.claimName("repository", file.Name)
	problems.AddIf(file.Address == "", "address", "is missing; write s3:https://HOST/BUCKET[/PATH]")
	for _, p := range problems {
		r.add(in, p.Path, p.Problem)
	}
	file.Password = sideFile(r, in, "password_file", file.PasswordFile, true, parsePassword)
	file.Credentials = sideFile(r, in, "credentials_file", file.CredentialsFile, true, parseS3Credentials)
	file.CA = sideFile(r, in, "ca_file", file.CAFile, false, textfile.Decode)
	r.Repositories, r.repositories = append(r.Repositories, file.Repository), append(r.repositories, in)
}

// sideFile parses the file that a repository's key names. It returns nil if the key is absent, or
// if the file is withheld, so that the repository keeps what it has.
func sideFile[T any](r *reading, in part, key, name string, secret bool, parse func([]byte) (T, error)) *T {
	if !in.has(key) {
		return nil
	}
	var parsed T
	path, data, err := r.side.read(name, MaxFile, "`ciao create repository`")
	if err == nil {
		if r.record.AddText(r.side.absolute(path), data); secret {
			r.record.Withhold(r.side.absolute(path), []byte(cluster.Withheld))
		}
		if machine.IsWithheld(data) {
			return nil
		}
		parsed, err = parse(data)
		err = cluster.Wrap(err, "%s", path)
	}
	if err != nil {
		r.add(in, key, err.Error())
	}
	return &parsed
}

// S3Credentials authenticate to an S3 server.
type S3Credentials struct{ AccessKeyID, SecretAccessKey, SessionToken, Region string }

// LoadS3Credentials reads an env file with the AWS_* variables that restic uses. It ignores others.
func LoadS3Credentials(name string) (S3Credentials, error) {
	return loadSmall(name, parseS3Credentials)
}

func parseS3Credentials(data []byte) (c S3Credentials, err error) {
	variables, problems := parseEnvFile(data)
	if len(problems) > 0 {
		return c, errors.New(yamlfile.List(problems))
	}
	var defaultRegion string
	fields := map[string]*string{
		"AWS_ACCESS_KEY_ID":     &c.AccessKeyID,
		"AWS_SECRET_ACCESS_KEY": &c.SecretAccessKey,
		"AWS_SESSION_TOKEN":     &c.SessionToken,
		"AWS_REGION":            &c.Region,
		"AWS_DEFAULT_REGION":    &defaultRegion,
	}
	for _, v := range variables {
		key, value := strings.ToUpper(v.Name), strings.TrimSpace(v.Value)
		switch field := fields[key]; {
		case field == nil:
		case *field != "" && *field != value:
			return c, fmt.Errorf("line %d: %s is set again, to another value; keep one", v.Line, key)
		case strings.HasPrefix(value, "$"):
			return c, fmt.Errorf("line %d: the value of %s refers to a variable, which is not expanded; write the value itself", v.Line, key)
		case strings.ContainsFunc(value, func(r rune) bool { return r <= ' ' || r > '~' }):
			return c, fmt.Errorf("line %d: the value of %s has spaces or characters outside ASCII; copy it again from your provider", v.Line, key)
		default:
			*field = value
		}
	}
	for _, key := range []string{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"} {
		if *fields[key] == "" {
			return c, fmt.Errorf("%s is missing or empty; add the line %[1]s=VALUE", key)
		}
	}
	c.Region = cmp.Or(c.Region, defaultRegion)
	return c, nil
}

// LoadPassword reads the password of a repository as restic does, without surrounding white space.
func LoadPassword(name string) (string, error) { return loadSmall(name, parsePassword) }

func parsePassword(data []byte) (string, error) {
	text, err := textfile.Decode(data)
	if text = strings.TrimSpace(text); err == nil && (text == "" || strings.Contains(text, "\n")) {
		return "", errors.New("it must hold the password on one line, and nothing else")
	}
	return text, err
}

// LoadText reads a small text file in any Unicode encoding.
func LoadText(name string) (string, error) { return loadSmall(name, textfile.Decode) }

// loadSmall is load for a parser whose errors have neither a class nor the file's name.
func loadSmall[T any](name string, parse func([]byte) (T, error)) (T, error) {
	return load(name, func(name string, data []byte) (T, error) {
		parsed, err := parse(data)
		if err != nil {
			err = invalid(name, err)
		}
		return parsed, err
	})
}
