package composewatch

import (
	"path"
	"strings"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// A local database is usually a stale copy of the one in the volume. Commands such as git clean
// change it as a side effect, and sending that would corrupt the live one.

var (
	// The data directories of PostgreSQL, MySQL, MariaDB, MongoDB, LevelDB, RocksDB, Elasticsearch
	// and Prometheus have one of these entries.
	databaseMarker = lazyregexp.New(`^(PG_VERSION|ibdata1|aria_log_control|WiredTiger|MANIFEST-\d{6}|node\.lock|chunks_head)$`)
	databaseFile   = lazyregexp.New(`\.(db3?|sqlite3?|duckdb|rdb|aof|mdb|mdf|ldf)([-.](wal|shm|journal|manifest))?$`)
)

// noteDatabase remembers the directory of a marker, even after the marker is deleted.
func (r *rule) noteDatabase(name string) {
	if databaseMarker.MatchString(path.Base(name)) {
		r.databases[path.Dir(name)] = true
	}
}

// databaseOf returns the outermost database directory or file that a name belongs to, or "".
func (r *rule) databaseOf(name string) string {
	at := "."
	for part := range strings.SplitSeq("./"+name, "/") {
		if at = path.Join(at, part); r.databases[at] {
			return at
		}
	}
	if r.edits[name].file && databaseFile.MatchString(path.Base(r.remote(name))) {
		return name
	}
	return ""
}
