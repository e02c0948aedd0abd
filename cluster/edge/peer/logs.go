package peer

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
)

// The answer to a request for logs is the raw output, followed by an answer in this trailer.
const logsTrailer = "Ciao-Answer"

type logsRequest struct {
	Placement string `json:"placement"`
	Name      string `json:"name"`
	Tail      int    `json:"tail"`
	Follow    bool   `json:"follow,omitempty"`
}

// Logs implements edgeapi.Host. A followed container may be silent for any time; TCP keep-alives
// then detect a host that is gone.
func (c *Conn) Logs(ctx context.Context, _, placement, name string, options edgeapi.LogOptions, out io.Writer) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	patience := c.scale.Of(callTimeout)
	silence := time.AfterFunc(patience, func() { cancel(context.DeadlineExceeded) })
	defer silence.Stop()
	response, err := c.post(ctx, logsPath, logsRequest{placement, name, options.Tail, options.Follow})
	if err != nil {
		return err
	}
	defer response.Body.Close()
	silence.Stop()
	for buffer := make([]byte, 32<<10); !errors.Is(err, io.EOF); {
		if !options.Follow {
			silence.Reset(patience)
		}
		var n int
		n, err = response.Body.Read(buffer)
		silence.Stop()
		if _, err := out.Write(buffer[:n]); err != nil {
			return err
		}
		if err != nil && !errors.Is(err, io.EOF) {
			return unanswered(err)
		}
	}
	_, err = parseAnswer[none]([]byte(response.Trailer.Get(logsTrailer)))
	return err
}

func (s *Server) logs(w http.ResponseWriter, r *http.Request) {
	var request logsRequest
	if !decode(w, r, &request) {
		return
	}
	from := caller(r)
	release := s.limits.streams.Take(from.Address)
	if release == nil {
		reject(w, http.StatusTooManyRequests)
		return
	}
	defer release()
	w.Header().Set("Trailer", logsTrailer)
	out := flushing{w}
	_, err := out.Write(nil) // sends the header
	if !cluster.ValidID(request.Placement) || !cluster.ValidName(request.Name) {
		err = errMalformed
	}
	if err == nil {
		err = s.service.Host.Logs(r.Context(), from.ID, request.Placement, request.Name, edgeapi.LogOptions{Tail: request.Tail, Follow: request.Follow}, out)
	}
	trailer, _ := json.Marshal(answerOf(none{}, err)) // these types always encode
	w.Header().Set(logsTrailer, string(trailer))
}

type flushing struct{ http.ResponseWriter }

func (f flushing) Write(data []byte) (int, error) {
	n, err := f.ResponseWriter.Write(data)
	return n, errors.Join(err, http.NewResponseController(f.ResponseWriter).Flush())
}
