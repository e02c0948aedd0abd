package move

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/data/transfer"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// The source sends its manifest on the control stream. The target answers with a notice for each
// milestone, in order, or with one for its failure. The data has streams of its own.
const (
	controlStream = "control"
	maxControl    = 16 << 20 // bytes in one direction
)

type milestone string

const (
	accepted milestone = "accepted" // it has reserved resources and disk space
	fetched  milestone = "fetched"  // it has the images
	complete milestone = "complete" // its copy is durable, and it is prepared
)

type notice struct {
	Reached  milestone `json:"reached,omitempty"`
	Warnings []string  `json:"warnings,omitempty"`

	Error string        `json:"error,omitempty"`
	Class string        `json:"class,omitempty"`
	Cause cluster.Cause `json:"cause,omitempty"`
}

func failureNotice(err error) notice {
	err = driver.Classify(err)
	classes := cluster.Classes()
	class := classes[slices.IndexFunc(classes, func(class error) bool { return errors.Is(err, class) })]
	return notice{Error: err.Error(), Class: class.Error(), Cause: cluster.CauseOf(err)}
}

// targetError is the failure that a target has reported.
type targetError struct {
	text  string
	class error
}

func (e targetError) Error() string { return e.text }
func (e targetError) Unwrap() error { return e.class }

func (n notice) err() error {
	failure := targetError{strings.ToValidUTF8(fmt.Sprintf("%.1000s", n.Error), "?"), cluster.ErrUnavailable}
	for _, class := range cluster.Classes() {
		if class.Error() == n.Class {
			failure.class = class
		}
	}
	if n.Cause == "" {
		return failure
	}
	return cluster.WithCause(failure, n.Cause)
}

// control is one end of the control stream.
type control struct {
	*json.Encoder
	*json.Decoder
}

func newControl(conn net.Conn) control {
	return control{json.NewEncoder(conn), json.NewDecoder(io.LimitReader(conn, maxControl))}
}

// partStream names the stream of a manifest's part.
func partStream(index int) string { return "part-" + strconv.Itoa(index) }

// vmStreams returns the streams of a manifest's VM, whose names get a unique prefix.
func vmStreams(link *transfer.Link, index int) driver.Streams {
	return func(ctx context.Context, name string) (net.Conn, error) {
		return link.Stream(ctx, "vm-"+strconv.Itoa(index)+"-"+name)
	}
}
