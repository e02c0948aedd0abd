package driver

import (
	"context"
	"io"
	"net/netip"
	"time"
)

// TimedLogger is a Logger that knows when its instances printed.
type TimedLogger interface {
	// TimedLogs is Logs with times. A byte has the same time whenever it is read, so that a reader
	// can resume. Only an unfinished last line may have the present time.
	TimedLogs(ctx context.Context, id string, q LogQuery, emit func([]LogChunk) error) error
}

// LogQuery selects a part of a log.
type LogQuery struct {
	Lines  int       // from the end; negative is all
	Since  time.Time // earlier output may be left out
	Follow bool
}

// LogChunk is a piece of a log, with the time of its last byte.
type LogChunk struct {
	Time time.Time
	Text []byte
	// Rotated marks the first chunk of a full log, from which earlier output may have been dropped.
	Rotated bool
}

// Copier is a driver that copies files to and from its instances, running or not. Paths are
// absolute, and follow the rules of package filecopy.
type Copier interface {
	// CopyOut writes the tar archive of a file or directory.
	CopyOut(ctx context.Context, id string, c Copy, archive io.Writer) error

	// CopyIn extracts an untrusted tar archive. The files belong to the instance's user. An archive
	// that ends early is an error, and truncates no file.
	CopyIn(ctx context.Context, id string, c Copy, archive io.Reader) error
}

// Copy says what is copied.
type Copy struct {
	Path       string
	FollowLink bool // out: if Path is a symbolic link, copy its target
	// in: the archive has any number of files, and Path is an existing directory
	Extract bool
	Tenant  string            // of the instance; its copies share a bound on temporary files
	Scratch string            // a directory for temporary files
	Skipped func(name string) // called for each special file, which is not copied
}

// Dialer is a driver whose instances can open connections into their subnet.
type Dialer interface {
	// Dial opens a TCP connection from a running instance, through the named link only.
	Dial(ctx context.Context, id, link string, to netip.AddrPort) (Conn, error)
}

// Conn is a connection whose directions end separately.
type Conn interface {
	io.ReadWriteCloser
	CloseWrite() error
}
