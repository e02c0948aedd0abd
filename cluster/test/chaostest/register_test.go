package chaostest

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// In a history, w is an acknowledged write, f a failed one, and r a read.
func TestRegisterFindsLostAndReorderedWrites(t *testing.T) {
	for history, linearizable := range map[string]bool{
		"r0 w1 r1 w2 r2": true,
		"w1 f2 r1 r2":    true,
		"w1 f2 f3 r1":    true,
		"w1 r0":          false,
		"w1 w2 r1":       false,
		"w1 f2 r2 r1":    false,
		"r1 f1":          false,
	} {
		synctest.Test(t, func(t *testing.T) {
			r := NewRegister()
			for step := range strings.FieldsSeq(history) {
				value := int(step[1] - '0')
				switch step[0] {
				case 'r':
					_ = r.Read(func() (int, error) { return value, nil })
				case 'w':
					_ = r.Write(value, func() error { return nil })
				case 'f':
					_ = r.Write(value, func() error { return errors.ErrUnsupported })
				}
				<-time.After(time.Second)
			}
			if err := r.Check(); (err == nil) != linearizable {
				t.Errorf("%s: %v", history, err)
			}
		})
	}
}
