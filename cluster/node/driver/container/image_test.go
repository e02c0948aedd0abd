package container

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestReadPull(t *testing.T) {
	stream := `{"status":"Pulling from x","id":"1"}
{"status":"Downloading","id":"a","progressDetail":{"current":1048576,"total":2097152}}
{"status":"Downloading","id":"b","progressDetail":{"current":0,"total":3145728}}
{"errorDetail":{"message":"manifest unknown"},"error":"manifest unknown"}`
	var told []string
	err := readPull(strings.NewReader(stream), func(message string) { told = append(told, message) })
	if err == nil || engineFailed(err) {
		t.Errorf("error is %v", err)
	}
	if broken := readPull(strings.NewReader(stream[:100]), func(string) {}); broken == nil || !engineFailed(broken) {
		t.Errorf("a stream that broke off is %v, which is no refusal", broken)
	}
	if diff := cmp.Diff([]string{"1 Pulling from x", "downloading, 1 of 2 MiB", "downloading, 1 of 5 MiB"}, told); diff != "" {
		t.Error(diff)
	}
}

func TestPullErrorInEitherField(t *testing.T) {
	for _, stream := range []string{`{"errorDetail":{"code":404,"message":"manifest unknown"}}`, `{"error":"manifest unknown"}`} {
		if err := readPull(strings.NewReader(stream), func(string) {}); err != refusal("manifest unknown") {
			t.Errorf("%s gave %v", stream, err)
		}
	}
}

func FuzzReadPull(f *testing.F) {
	f.Add(`{"status":"Downloading","id":"a","progressDetail":{"current":1,"total":2}}`)
	f.Add(`{"error":"no"}{`)
	f.Fuzz(func(t *testing.T, stream string) {
		readPull(strings.NewReader(stream), func(string) {})
	})
}

// The engine lists an incomplete image with its bare digest, which must not make it shared.
func TestBareDigestIsNoName(t *testing.T) {
	if names := foreignNames([]string{"ciao-private/c:grant"}, []string{"sha256:" + strings.Repeat("ab", 32)}); len(names) > 0 {
		t.Errorf("foreign names: %q", names)
	}
}
