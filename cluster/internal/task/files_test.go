package task

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster/stream"
	"github.com/ciaocloud/ciao/cluster/stream/streamtest"
)

func TestArchiveWaitsForASlowReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		caller, node := streamtest.Pipe()
		go stream.Serve(t.Context(), node, func(ctx context.Context, ends stream.Ends) (int, error) {
			return 0, Serve(ctx, ends, func(ctx context.Context, request Request, _ Report) (Result, error) {
				request.Files.Archive.Write(make([]byte, 3*stream.MaxData))
				return Result{}, context.Cause(ctx)
			})
		})
		r, w := io.Pipe()
		go func() {
			_, err := Call(t.Context(), caller, Request{Files: &Files{Archive: w}}, nil)
			w.CloseWithError(err)
		}()
		time.Sleep(stream.Patience - time.Second)
		if n, err := io.Copy(io.Discard, r); n != 3*stream.MaxData || err != nil {
			t.Errorf("read %d bytes, %v", n, err)
		}
	})
}
