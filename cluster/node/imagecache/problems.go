package imagecache

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"

	"github.com/ciaocloud/ciao/cluster/api"
)

// problems turns a 503 into an error with the controller's explanation, such as that only a dead
// controller has the content. The downloader would report only the status.
type problems struct{ http.RoundTripper }

func (p problems) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := p.RoundTripper.RoundTrip(request)
	if err != nil || response.StatusCode != http.StatusServiceUnavailable {
		return response, err
	}
	defer response.Body.Close()
	problem := api.Problem{Title: response.Status}
	_ = json.NewDecoder(io.LimitReader(response.Body, 64<<10)).Decode(&problem) // on failure, report the status
	return nil, errors.New(problem.Error())
}
