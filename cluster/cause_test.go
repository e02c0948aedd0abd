package cluster

import (
	"errors"
	"fmt"
	"testing"
)

func TestReleasedCause(t *testing.T) {
	for reason, want := range map[string]Cause{
		"image a/b: pull: store a login with `ciao create login docker.io --user NAME`": CauseLogin,
		"retrying; last attempt: image a/b: pull: unavailable":                          CausePull,
		"retrying; last attempt: connection refused":                                    CauseStart,
		"exited with code 1; starts again in 1s":                                        "",
	} {
		if got := ReleasedCause(reason); got != want {
			t.Errorf("%s: the cause is %q, want %q", reason, got, want)
		}
	}
}

func TestInnermostCauseCounts(t *testing.T) {
	err := WithCause(fmt.Errorf("image a: %w", WithCause(ErrNotFound, CauseLogin)), CausePull)
	if CauseOf(err) != CauseLogin || !errors.Is(err, ErrNotFound) || WithCause(nil, CausePull) != nil {
		t.Errorf("%v has the cause %q", err, CauseOf(err))
	}
}
