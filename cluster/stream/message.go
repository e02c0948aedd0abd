package stream

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/advice"
	"github.com/ciaocloud/ciao/internal/clip"
)

// Channel says what a message carries.
type Channel byte

// Channels.
const (
	Input  Channel = iota // user → node: input of the command; an empty message ends the input
	Output                // node → user; an empty message ends the output of a forwarded connection
	Errors                // node → user: the error output
	// user → node: the terminal's width and height, two bytes each, big-endian
	Resized
	// node → user: the node took so many bytes of input (four bytes, big-endian), and the user may
	// send as many more
	Taken
	Ended // node → user: a Result as JSON; nothing follows it
)

// Bounds of a stream, in bytes.
const (
	MaxData = 32 << 10  // of one message
	Window  = 128 << 10 // of input that was sent but not taken
)

// Timestamp is the layout of the UTC time that begins each line of a log with timestamps.
const Timestamp = "2006-01-02T15:04:05.000000000Z "

// Gap is the line that stands in a log for output that its node no longer has.
const Gap = "[ciao: output may be missing here: the node no longer has it]"

// TimedHeader is set in the response to a request for a log with since or timestamps. An older
// controller ignores both.
const TimedHeader = "Ciao-Timed"

// Message is one message of a stream.
type Message struct {
	Channel Channel
	Data    []byte // MaxData at most
}

// ErrLeft means that the other side of a connection is gone. Its class is cluster.ErrUnavailable.
var ErrLeft = fmt.Errorf("%w: the other side left the stream", cluster.ErrUnavailable)

// Conn carries messages between two parties. One goroutine at a time reads; many may write and
// close.
type Conn interface {
	// Read waits for a message. It returns ErrLeft if the other side has left. The end of ctx also
	// ends the connection.
	Read(ctx context.Context) (Message, error)
	// Write waits until there is room for a message.
	Write(ctx context.Context, m Message) error
	// Close ends the connection when the other side has received everything, or after a few
	// seconds.
	Close()
}

// Result is how a stream ended.
type Result struct {
	ExitCode int `json:"exit_code"`
	// of the error, in the words of package cluster; empty is none
	Class  string `json:"class,omitempty"`
	Detail string `json:"detail,omitempty"` // of the error: a sentence for the user
}

// maxDetail bounds the text of an error, in bytes.
const maxDetail = 2000

// resultOf tells an error by its class and its words. One without a class is taken for a part that
// does not work.
func resultOf(code int, err error) Result {
	if err == nil {
		return Result{ExitCode: code}
	}
	class := cluster.ErrUnavailable
	if at := slices.IndexFunc(cluster.Classes(), func(class error) bool { return errors.Is(err, class) }); at >= 0 {
		class = cluster.Classes()[at]
	}
	detail := strings.TrimPrefix(err.Error(), class.Error()+": ") // the class is told beside it
	return Result{Class: class.Error(), Detail: clip.Bytes(strings.ToValidUTF8(detail, ""), maxDetail, "")}
}

// Err is the error that the other side had, of its class; nil is none.
func (r Result) Err() error {
	if r.Class == "" {
		return nil
	}
	for _, class := range cluster.Classes() {
		if class.Error() == r.Class {
			return remoteError{class, r.Detail}
		}
	}
	return remoteError{cluster.ErrUnavailable, r.Detail}
}

// remoteError is an error in the words of the other side, which name the class already.
type remoteError struct {
	class error
	words string
}

func (e remoteError) Error() string { return e.words }
func (e remoteError) Unwrap() error { return e.class }

// ending is the content of the last message.
type ending struct {
	Result
	Advice string        `json:"advice,omitempty"` // the part of Detail that suggests a command
	Cause  cluster.Cause `json:"cause,omitempty"`
}

func ended(code int, failure error) (Message, error) {
	data, err := json.Marshal(ending{resultOf(code, failure), advice.Of(failure), cluster.CauseOf(failure)})
	return Message{Ended, data}, err
}

// ResultIn reads the last message of a stream.
func ResultIn(m Message) (Result, error) {
	end, err := endingIn(m)
	return end.Result, err
}

func endingIn(m Message) (end ending, err error) {
	if err := json.Unmarshal(m.Data, &end); err != nil {
		return end, fmt.Errorf("%w: the node did not say how the stream ended: %w", cluster.ErrUnavailable, err)
	}
	return end, nil
}

func resizedTo(size cluster.TerminalSize) Message {
	data := binary.BigEndian.AppendUint16(nil, uint16(size.Width))
	return Message{Resized, binary.BigEndian.AppendUint16(data, uint16(size.Height))}
}

func sizeIn(m Message) (cluster.TerminalSize, error) {
	if len(m.Data) != 4 {
		return cluster.TerminalSize{}, fmt.Errorf("%w: a size of a terminal has %d bytes, not 4", cluster.ErrInvalid, len(m.Data))
	}
	return cluster.TerminalSize{Width: int(binary.BigEndian.Uint16(m.Data)), Height: int(binary.BigEndian.Uint16(m.Data[2:]))}, nil
}

func taken(n int) Message { return Message{Taken, binary.BigEndian.AppendUint32(nil, uint32(n))} }

func takenIn(m Message) (int, error) {
	if len(m.Data) != 4 {
		return 0, fmt.Errorf("%w: a count of input has %d bytes, not 4", cluster.ErrInvalid, len(m.Data))
	}
	return int(binary.BigEndian.Uint32(m.Data)), nil
}

func strange(m Message) error {
	return fmt.Errorf("%w: a message of channel %d does not belong here: check that the program versions are compatible", cluster.ErrInvalid, m.Channel)
}
