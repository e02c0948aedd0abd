package container

import (
	"errors"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestPullErrorsAreClassified(t *testing.T) {
	for text, want := range map[string]error{
		`failed to resolve reference "r.test/a:1": unexpected status from HEAD request to https://r.test/v2/a/manifests/1: 429 Too Many Requests`:   cluster.ErrUnavailable,
		`failed to resolve reference "r.test/forbidden:1": unexpected status code https://r.test/v2/forbidden/manifests/1: 503 Service Unavailable`: cluster.ErrUnavailable,
		`Get "https://r.test/v2/": net/http: TLS handshake timeout`:                                                                                 cluster.ErrUnavailable,
		`failed to resolve reference "r.test/a:1": r.test/a:1: not found`:                                                                           cluster.ErrNotFound,
		`manifest for r.test/status:500 not found: manifest unknown`:                                                                                cluster.ErrNotFound,
		`pull access denied for a, repository does not exist or may require 'docker login'`:                                                         cluster.ErrNotFound,
		`no match for platform in manifest: not found`:                                                                                              cluster.ErrInvalid,
		`Get "https://r.test/v2/": x509: certificate signed by unknown authority`:                                                                   cluster.ErrInvalid,
	} {
		if err := new(retries).failed("a", refusal(text), 0); !errors.Is(err, want) {
			t.Errorf("%v, want it %v", err, want)
		}
	}
}

func TestPullsBackOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r retries
		pauses := func(failure string, asked ...time.Duration) (seconds []float64) {
			defer r.forget("a")
			for _, pause := range asked {
				if !errors.Is(r.failed("a", refusal(failure), pause), cluster.ErrUnavailable) {
					break
				}
				begun := time.Now()
				require.NoError(t, r.await(t.Context(), "a", func(string, string) {}))
				seconds = append(seconds, time.Since(begun).Seconds())
			}
			return seconds
		}
		date := parseRetryAfter(time.Now().Add(90 * time.Second).UTC().Format(http.TimeFormat))
		got := pauses("toomanyrequests", 0, 0, date, 0, time.Second, 0, 0, 0, parseRetryAfter("999999"))
		if diff := cmp.Diff([]float64{1, 2, 90, 8, 16, 32, 60, 60, 3600}, got); diff != "" {
			t.Error(diff)
		}
		got = pauses("dial tcp: lookup r.test: no such host", make([]time.Duration, 10)...)
		if diff := cmp.Diff([]float64{1, 2, 4, 8, 16}, got); diff != "" {
			t.Error(diff)
		}
	})
}

func TestReservedNamesAreNeverPulled(t *testing.T) {
	s := newImageStore(&connection{}) // without an engine
	for _, name := range []string{"ciao-uploaded/c:tar-1", "docker.io/ciao-kept/c:1", "index.docker.io/ciao-uploaded/other"} {
		instance := driver.Instance{Spec: cluster.WorkloadSpec{Image: name, Pull: cluster.PullMissing}}
		if err := s.fetch(t.Context(), instance, nil); !errors.Is(err, cluster.ErrNotFound) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
