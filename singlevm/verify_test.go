package singlevm

import (
	"context"
	"io"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/bat/suite"
	"github.com/ciaocloud/ciao/cluster"
)

// TestVerifyExitCodes checks that a test's result keeps the exit code of its cause.
func TestVerifyExitCodes(t *testing.T) {
	s := &Setup{progress: newProgress(io.Discard)}
	for want, run := range map[int]func(context.Context, *bat.T){
		0: func(_ context.Context, t *bat.T) { t.Skipf("not here") },
		1: func(_ context.Context, t *bat.T) { t.Errorf("wrong") },
		7: func(_ context.Context, t *bat.T) { t.Need(cluster.ErrNoCapacity, "create") },
		8: func(_ context.Context, t *bat.T) { t.Need(cluster.ErrUnavailable, "list") },
	} {
		got := 0
		if err := s.report(bat.Do(t.Context(), nil, "suite", bat.Test{Run: run}, time.Minute, 1)); err != nil {
			got = exitCode(err)
		}
		if got != want {
			t.Errorf("exit code %d, want %d", got, want)
		}
	}
}

// TestSelectionExists checks that renaming a test of bat cannot drop it from verify.
func TestSelectionExists(t *testing.T) {
	names := ""
	for _, s := range append(suite.All(), new(hostChecks).suite()) {
		for _, test := range s.Tests {
			names += s.Name + "/" + test.Name + "\n"
		}
	}
	for pattern := range strings.SplitSeq(strings.Trim(selection, "^()$"), "|") {
		if !regexp.MustCompile("(?m)^" + pattern + "$").MatchString(names) {
			t.Errorf("no test matches %s", pattern)
		}
	}
}
