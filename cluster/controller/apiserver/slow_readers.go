package apiserver

import (
	"net/http"

	"github.com/ciaocloud/ciao/cluster/stream"
	"github.com/ciaocloud/ciao/internal/httplimit"
)

// patiently ends a response whose reader accepts nothing for stream.Patience.
func patiently(next http.Handler) http.Handler { return httplimit.SlowReaders(next, stream.Patience) }
