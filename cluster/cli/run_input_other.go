//go:build !linux

package cli

import "os"

func pipeHasData(*os.File) bool { return false }
