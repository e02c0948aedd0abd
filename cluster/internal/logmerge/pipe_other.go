//go:build !linux

package logmerge

import (
	"os"
	"time"
)

// awaitEmpty takes a pipe to be empty, because only Linux tells its writer what is unread.
func awaitEmpty(*os.File, time.Duration) (bool, error) { return true, nil }
