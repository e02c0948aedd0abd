package launcher

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/stream"
)

func TestStalledUploadEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		defer w.Close()
		go func() {
			for range 3 {
				time.Sleep(stream.Patience - time.Second)
				w.Write([]byte("a"))
			}
		}()
		in := withIdleTimeout(r)
		defer in.Close()
		if got, err := io.ReadAll(in); string(got) != "aaa" || !errors.Is(err, cluster.ErrTimeout) {
			t.Errorf("read %q, %v", got, err)
		}
	})
}

func TestNoCopyThroughADetachedVolume(t *testing.T) {
	l := &Launcher{owners: map[string]*owner{"i": {volumes: []payload.Volume{{ID: "a"}, {ID: "b"}}}}}
	if err := l.checkVolumes("i", []string{"a"}); !errors.Is(err, cluster.ErrConflict) {
		t.Errorf("b is detached: %v", err)
	}
	if err := l.checkVolumes("i", []string{"b", "a"}); err != nil {
		t.Error(err)
	}
}
