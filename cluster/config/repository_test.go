package config

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
)

func TestS3Credentials(t *testing.T) {
	const keys = "AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=se/cr+et=\n"
	load := func(text string) (S3Credentials, error) {
		name := filepath.Join(t.TempDir(), "s3.env")
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return LoadS3Credentials(name)
	}
	want := S3Credentials{AccessKeyID: "id", SecretAccessKey: "se/cr+et=", Region: "eu"}
	for _, text := range []string{
		keys + "AWS_DEFAULT_REGION=eu\nRESTIC_REPOSITORY=other",
		keys + "AWS_DEFAULT_REGION=us\nAWS_REGION=eu",
		"\ufeffexport AWS_ACCESS_KEY_ID='id'\r\naws_secret_access_key = se/cr+et=\u00a0\r\nAWS_REGION=eu # Ireland\r\n",
	} {
		if got, err := load(text); err != nil || got != want {
			t.Errorf("%q: got %+v, %v", text, got, err)
		}
	}
	for text, says := range map[string]string{
		"AWS_ACCESS_KEY_ID=id":            "AWS_SECRET_ACCESS_KEY is missing",
		keys + "AWS_ACCESS_KEY_ID=other":  "line 3: AWS_ACCESS_KEY_ID is set again",
		keys + "AWS_SESSION_TOKEN=$TOKEN": "not expanded",
		keys + "AWS_REGION=“eu”":          "outside ASCII",
		"se/cr+et":                        "line 1",
	} {
		_, err := load(text)
		if message := fmt.Sprint(err); !errors.Is(err, cluster.ErrInvalid) || !strings.Contains(message, says) || strings.Contains(message, "se/cr") {
			t.Errorf("%q: got %v, want %q", text, err, says)
		}
	}
}

func TestPasswordFile(t *testing.T) {
	name := filepath.Join(t.TempDir(), "key")
	for text, want := range map[string]string{"\ufeff two words \r\n": "two words", "\xff\xfea\x00\n\x00": "a", "\n": "", "one\ntwo": ""} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := LoadPassword(name); got != want || (err != nil) != (want == "") {
			t.Errorf("%q: got %q, %v", text, got, err)
		}
	}
}
