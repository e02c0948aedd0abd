package explain

import (
	"context"
	"encoding/binary"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/ssntp"
)

// link answers each question with a frame, unless it is down.
type link struct {
	to     *Scheduler
	down   bool
	answer func(payload.Explain) ssntp.Frame
}

func (l link) Connected() bool { return !l.down }

func (l link) Send(_ context.Context, f ssntp.Frame) error {
	body, err := payload.Decode[payload.Explain](f.Payload)
	return errors.Join(err, l.to.Receive(l.answer(body)))
}

func attach(l link) *Scheduler {
	l.to = NewScheduler(time.Second)
	l.to.Attach(l)
	return l.to
}

func answered(body payload.Explain) ssntp.Frame {
	data, _ := payload.Encode(payload.Explained{ID: body.ID, Answers: make([]payload.Answer, len(body.Questions))})
	return ssntp.Frame{Operand: ssntp.Explained, Payload: data}
}

// refused is a hub's InvalidFrame without the echo of the payload.
func refused(operand ssntp.Operand) func(payload.Explain) ssntp.Frame {
	return func(payload.Explain) ssntp.Frame {
		data := binary.BigEndian.AppendUint16(nil, uint16(operand))
		return ssntp.Frame{Operand: ssntp.InvalidFrame, Payload: append(data, make([]byte, 26)...)}
	}
}

func TestSchedulerDoesNotAnswer(t *testing.T) {
	for name, test := range map[string]struct {
		link  link
		want  error
		after time.Duration
	}{
		"disconnected":             {link: link{down: true}, want: errAway},
		"too old":                  {link: link{answer: refused(ssntp.Explain)}, want: errTooOld},
		"refusal of another frame": {link: link{answer: refused(ssntp.Volume)}, want: errSilent, after: time.Second},
		"answer to another question": {
			link: link{answer: func(body payload.Explain) ssntp.Frame { body.ID++; return answered(body) }},
			want: errSilent, after: time.Second,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, begun := attach(test.link), time.Now()
				_, err := s.ask(t.Context(), Caller{Scope: "blue"}, []payload.Question{{Count: 1}})
				if !errors.Is(err, test.want) || time.Since(begun) != test.after || len(s.waiting) > 0 {
					t.Errorf("%v after %s with %d waiting, want %v after %s", err, time.Since(begun), len(s.waiting), test.want, test.after)
				}
			})
		})
	}
}

func TestTenantsAreThrottledSeparately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := attach(link{answer: answered})
		large := []payload.Question{{Count: cluster.MaxBatch - questionCost}}
		const flood = 10
		results := make(chan error, flood)
		for range flood {
			go func() {
				_, err := s.ask(t.Context(), Caller{Scope: "blue"}, large)
				results <- err
			}()
		}
		synctest.Wait()
		begun := time.Now()
		for _, who := range []Caller{{Scope: "green"}, {Scope: "blue", Operator: true}} {
			if _, err := s.ask(t.Context(), who, large); err != nil || time.Since(begun) > 0 {
				t.Errorf("%+v: %v after %s", who, err, time.Since(begun))
			}
		}
		throttled := 0
		for range flood {
			if errors.Is(<-results, ErrThrottled) {
				throttled++
			}
		}
		// Two are within the burst, and two more may queue.
		if throttled != flood-4 || time.Since(begun) != maxQueueing {
			t.Errorf("%d were throttled, and the others took %s", throttled, time.Since(begun))
		}
	})
}
