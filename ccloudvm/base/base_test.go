package base

import (
	"errors"
	"testing"

	"golang.org/x/sys/unix"
)

func TestCopyMustFit(t *testing.T) {
	const full = "/proc" // reports no free blocks
	if err := checkRoom("base.go", full); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("got %v, want ENOSPC", err)
	}
}
