package task

//test:tier push

import (
	"context"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster/stream"
)

func TestLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, cut := time.Now(), make(chan struct{})
		time.AfterFunc(time.Hour+time.Second, func() { close(cut) })
		silent, end := io.Pipe()
		defer end.Close()
		input := io.MultiReader(strings.NewReader("{}"), renewals{cut}, silent)
		err := Serve(t.Context(), stream.Ends{Input: input, Output: io.Discard}, func(ctx context.Context, _ Request, _ Report) (Result, error) {
			<-ctx.Done()
			return Result{}, context.Cause(ctx)
		})
		if took := time.Since(began); !IsInterrupted(err) || took != time.Hour+Lease {
			t.Errorf("the task has ended after %s with %v", took, err)
		}
	})
}
