package templates

import "os"

// trusted accepts every file. Windows has no owner ids or mode bits to check, and the client, which
// is all that runs there, only prints its templates.
func trusted(string, os.FileInfo) error { return nil }
