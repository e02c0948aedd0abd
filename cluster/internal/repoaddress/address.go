// Package repoaddress parses the addresses of backup repositories. Of restic's backends it accepts
// only S3 and directories, because the others open files or run programs. Start reading at [Parse].
package repoaddress

import (
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

const (
	maxLength = 1024
	form      = "s3:https://HOST/BUCKET[/PATH]"
)

var (
	hostPattern    = lazyregexp.New(`^[a-z0-9]([a-z0-9_.-]{0,251}[a-z0-9])?$`)
	bucketPattern  = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9._:-]{1,61}[A-Za-z0-9]$`)
	segmentPattern = lazyregexp.New(`^[A-Za-z0-9._=@+,:~-]+$`)
)

// Address is a directory, or a path in an S3 bucket.
type Address struct {
	Directory string // absolute; if it is set, the other fields are not

	Plain  bool   // HTTP without TLS
	Host   string // a name in lower case, or an IP address without brackets
	Port   uint16
	Bucket string
	Path   string // without a slash at either end
}

// Parse checks an address. Only a trusted one, which an operator chose, may be a directory, use
// plain HTTP or name the machine itself. The node's proxy checks the addresses that other hosts
// resolve to. Errors have the class cluster.ErrInvalid or cluster.ErrPermission, and never repeat
// the text, which may hold a password.
func Parse(text string, trusted bool) (Address, error) {
	switch {
	case len(text) > maxLength:
		return Address{}, invalid("it has more than %d bytes", maxLength)
	case !utf8.ValidString(text) || strings.ContainsFunc(text, unicode.IsControl):
		return Address{}, invalid("it contains control characters")
	case strings.HasPrefix(text, "/") && !trusted:
		return Address{}, reserved("a directory")
	case strings.HasPrefix(text, "/") && path.Clean(text) == "/":
		return Address{}, invalid("it is the root directory; name a directory such as /mnt/backup")
	case strings.HasPrefix(text, "/"):
		return Address{Directory: path.Clean(text)}, nil
	case strings.HasPrefix(text, "s3:http://") && !trusted:
		return Address{}, reserved("a server without TLS")
	case strings.HasPrefix(text, "s3:http://"), strings.HasPrefix(text, "s3:https://"):
		return parseS3(strings.TrimPrefix(text, "s3:"), trusted)
	case trusted:
		return Address{}, invalid("write %s, or the absolute path of a directory", form)
	}
	return Address{}, invalid("write %s", form)
}

func parseS3(text string, trusted bool) (Address, error) {
	parsed, err := url.Parse(text)
	switch {
	case err != nil || strings.ContainsAny(text, "?#%"):
		return Address{}, invalid("write %s", form)
	case parsed.User != nil:
		return Address{}, invalid("it contains credentials; pass them separately")
	}
	a := Address{Plain: parsed.Scheme == "http", Host: strings.ToLower(parsed.Hostname())}
	a.Port = a.defaultPort()
	if parsed.Port() != "" {
		port, err := strconv.ParseUint(parsed.Port(), 10, 16)
		if err != nil || port == 0 {
			return Address{}, invalid("its port must be from 1 to 65535")
		}
		a.Port = uint16(port)
	}
	ip, err := netip.ParseAddr(a.Host)
	if err == nil {
		ip = ip.Unmap()
		a.Host = ip.String()
	}
	a.Bucket, a.Path, _ = strings.Cut(strings.Trim(parsed.Path, "/"), "/")
	badSegment := func(s string) bool { return s == "." || s == ".." || !segmentPattern.MatchString(s) }
	switch {
	case !ip.IsValid() && (!hostPattern.MatchString(a.Host) || strings.Contains(a.Host, "..")):
		return Address{}, invalid("its host is neither a DNS name nor an IP address")
	case !trusted && (a.Loopback() || ip.IsLoopback()):
		return Address{}, reserved("a server on the node itself")
	case ip.IsLoopback() && !a.Loopback():
		return Address{}, invalid("for a server on the node itself, write 127.0.0.1 or localhost")
	case a.Bucket == "":
		return Address{}, invalid("it has no bucket; write %s", form)
	case !bucketPattern.MatchString(a.Bucket):
		return Address{}, invalid("a bucket's name has 3 to 63 letters, digits, dots and hyphens")
	case a.Path != "" && slices.ContainsFunc(strings.Split(a.Path, "/"), badSegment):
		return Address{}, invalid("its path may have only letters, digits and ._=@+,:~- between single slashes, and neither . nor .. as a component")
	}
	return a, nil
}

func invalid(format string, args ...any) error {
	return fmt.Errorf("repository address: %w: %s", cluster.ErrInvalid, fmt.Sprintf(format, args...))
}

func reserved(what string) error {
	return fmt.Errorf("repository address: %w: only an operator may name %s; write %s", cluster.ErrPermission, what, form)
}

func (a Address) defaultPort() uint16 {
	if a.Plain {
		return 80
	}
	return 443
}

// Loopback reports whether the server runs on the machine that runs restic.
func (a Address) Loopback() bool { return a.Host == "localhost" || a.Host == "127.0.0.1" }

// Server returns HOST:PORT.
func (a Address) Server() string { return net.JoinHostPort(a.Host, strconv.Itoa(int(a.Port))) }

// String returns the canonical form, which both Parse and restic accept.
func (a Address) String() string {
	if a.Directory != "" {
		return a.Directory
	}
	scheme := "s3:https://"
	if a.Plain {
		scheme = "s3:http://"
	}
	return scheme + path.Join(strings.TrimSuffix(a.Server(), fmt.Sprintf(":%d", a.defaultPort())), a.Bucket, a.Path)
}

// Join returns the address of a name below a.
func (a Address) Join(name string) Address {
	if a.Directory != "" {
		a.Directory = path.Join(a.Directory, name)
	} else {
		a.Path = path.Join(a.Path, name)
	}
	return a
}
