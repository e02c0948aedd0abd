package peer

import (
	"encoding/json"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/internal/clip"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// Every request is a POST of JSON. Receivers skip fields that they do not know.
const (
	joinPath     = "/v1/join" // the only one that needs no certificate
	swapPath     = "/v1/swap"
	farewellPath = "/v1/farewell"
	offerPath    = "/v1/offer"
	placePath    = "/v1/place"
	statusPath   = "/v1/status"
	stopPath     = "/v1/stop"
	logsPath     = "/v1/logs"
)

// Bounds in bytes.
const (
	maxHeader    = 4 << 10
	smallMessage = 16 << 10 // anything but placements and statuses
	maxText      = 512      // of a reason or an error from another member
)

// answer has exactly one of its fields, so that an empty body is never taken for success.
type answer[T any] struct {
	Result *T               `json:"result,omitempty"`
	Error  *edgeapi.Problem `json:"error,omitempty"`
}

func answerOf[T any](result T, err error) answer[T] {
	if err != nil {
		return answer[T]{Error: cleanProblem(edgeapi.ProblemOf(err))}
	}
	return answer[T]{Result: &result}
}

var errNonsense = edgeapi.Errorf(cluster.ErrUnavailable, "its answer is malformed")

func parseAnswer[T any](text []byte) (zero T, err error) {
	var a answer[T]
	switch {
	case json.Unmarshal(text, &a) != nil, (a.Error == nil) == (a.Result == nil):
		return zero, errNonsense
	case a.Error != nil:
		return zero, cleanProblem(a.Error)
	}
	return *a.Result, nil
}

// clean makes another member's text short and safe for a terminal.
func clean(text string) string { return terminal.Printable(clip.Bytes(text, maxText, "…")) }

func cleanProblem(p *edgeapi.Problem) *edgeapi.Problem {
	return edgeapi.ProblemOf(&edgeapi.Problem{Class: p.Class, Message: clean(p.Message)})
}
