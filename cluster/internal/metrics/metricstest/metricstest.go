// Package metricstest reads metrics in tests.
package metricstest

import (
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/internal/metrics"
)

// Expect checks that a source reports each of the lines, such as `ciao_nodes{state="ready"} 1`.
func Expect(t testing.TB, source metrics.Source, lines ...string) {
	t.Helper()
	answer := httptest.NewRecorder()
	metrics.Handler(source).ServeHTTP(answer, httptest.NewRequest("GET", "/metrics", nil))
	text := answer.Body.String()
	reported := strings.Split(text, "\n")
	for _, line := range lines {
		if !slices.Contains(reported, line) {
			t.Errorf("%s is missing", line)
		}
	}
	if t.Failed() {
		t.Logf("%d:\n%s", answer.Code, text)
	}
}
