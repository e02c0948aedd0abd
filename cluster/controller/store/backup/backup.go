// Package backup writes a whole store to a file, checks such a file, and reads it back. A file that
// was cut short or damaged is refused, and one row at a time is in memory. Start reading at [Write]
// and [NewReader].
//
// A backup is lines of JSON: a [Header], one line for each row in order of the paths, and at the
// end the number of rows and the SHA-256 of all bytes before. The rows are as in the store, so only
// the owner may read the file. The checksum finds accidents, not forgeries.
package backup

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"hash"
	"time"

	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Format is the version of the format that this program writes. It reads this one and all older
// ones.
const Format = 1

// Header is the first line.
type Header struct {
	Format     int            `json:"ciao_store_backup"`
	Cluster    string         `json:"cluster"`
	Schema     int            `json:"schema"` // number of the last migration of the rows
	SchemaName string         `json:"schema_name,omitempty"`
	Revision   store.Revision `json:"revision"` // of the store when it was read
	Time       time.Time      `json:"time"`
	// of the cluster, which is not in the store; most backups have none
	Authority *Authority `json:"authority,omitempty"`
}

// Authority is the cluster's authority in PEM. Its key signs certificates for everything.
type Authority struct {
	Certificate string `json:"certificate"`
	Key         string `json:"key"`
}

// Summary says what a backup holds.
type Summary struct {
	Header
	Rows int `json:"rows"`
}

// line is a row or, with a sum, the end.
type line struct {
	Path  string          `json:"path,omitempty"`
	Value json.RawMessage `json:"value,omitempty"`
	Rows  int             `json:"rows,omitempty"`
	Sum   string          `json:"sha256,omitempty"`
}

const (
	maxHeaderBytes = 32 << 10
	// maxLineBytes bounds the line of a row. Each byte of a key may take six in JSON.
	maxLineBytes = store.MaxRowBytes + 6*(store.MaxKeyBytes+64) + 64
)

func end(rows int, sum hash.Hash) string {
	return fmt.Sprintf("{\"rows\":%d,\"sha256\":\"%s\"}\n", rows, hex.EncodeToString(sum.Sum(nil)))
}

func newSum() hash.Hash { return sha256.New() }
