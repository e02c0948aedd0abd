package config

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/ciaocloud/ciao/internal/textfile"
)

// S3Credentials authenticate to an S3 server.
type S3Credentials struct{ AccessKeyID, SecretAccessKey, SessionToken, Region string }

// LoadS3Credentials reads an env file with the AWS_* variables that restic uses. It ignores others.
func LoadS3Credentials(name string) (S3Credentials, error) { return load(name, parseS3Credentials) }

func parseS3Credentials(name string, data []byte) (c S3Credentials, err error) {
	variables, err := ParseEnvFile(name, data)
	if err != nil {
		return c, err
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
			return c, invalid(name, fmt.Errorf("line %d: %s is set again, to another value; keep one", v.Line, key))
		case strings.HasPrefix(value, "$"):
			return c, invalid(name, fmt.Errorf("line %d: the value of %s refers to a variable, which is not expanded; write the value itself", v.Line, key))
		case strings.ContainsFunc(value, func(r rune) bool { return r <= ' ' || r > '~' }):
			return c, invalid(name, fmt.Errorf("line %d: the value of %s has spaces or characters outside ASCII; copy it again from your provider", v.Line, key))
		default:
			*field = value
		}
	}
	for _, key := range []string{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"} {
		if *fields[key] == "" {
			return c, invalid(name, fmt.Errorf("%s is missing or empty; add the line %[1]s=VALUE", key))
		}
	}
	c.Region = cmp.Or(c.Region, defaultRegion)
	return c, nil
}

// LoadPassword reads the password of a repository as restic does, without surrounding white space.
func LoadPassword(name string) (string, error) {
	text, err := LoadText(name)
	if text = strings.TrimSpace(text); err == nil && (text == "" || strings.Contains(text, "\n")) {
		return "", invalid(name, errors.New("it must hold the password on one line, and nothing else"))
	}
	return text, err
}

// LoadText reads a small text file in any Unicode encoding.
func LoadText(name string) (string, error) {
	return load(name, func(name string, data []byte) (string, error) {
		text, err := textfile.Decode(data)
		if err != nil {
			return "", invalid(name, err)
		}
		return text, nil
	})
}
