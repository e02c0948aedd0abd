package api

import (
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// Deletion is the data of a deleted volume or instance, which is kept for a while.
type Deletion struct {
	ID       string    `json:"id" doc:"UUID"`
	Tenant   string    `json:"tenant" doc:"id of its owner"`
	Type     string    `json:"type" doc:"volume or instance"`
	Name     string    `json:"name" doc:"of what was deleted; several deletions may have the same"`
	Original string    `json:"original" doc:"id of what was deleted"`
	Project  string    `json:"project,omitempty" doc:"that it belonged to"`
	Member   bool      `json:"member,omitempty" doc:"the instance belonged to a service"`
	Awaited  bool      `json:"awaited,omitempty" doc:"its service gives the data to its next instance of that name"`
	Returned bool      `json:"returned,omitempty" doc:"nobody deleted it: a lost node has returned with it"`
	Data     []string  `json:"data" nullable:"false" doc:"disk, filesystem, root_disk, uefi_variables, or the paths of VOLUME directories"`
	SizeMiB  int64     `json:"size_mib" doc:"what it counted against the quota"`
	Node     string    `json:"node" doc:"id of the node that has the data; empty in Ceph"`
	Deleted  time.Time `json:"deleted"`
	Expires  time.Time `json:"expires" doc:"when it is erased at the latest"`
}

// Undelete undoes a deletion.
type Undelete struct {
	As      string `json:"as,omitempty" maxLength:"63" doc:"a new name"`
	Replace bool   `json:"replace,omitempty" doc:"delete what has its name now; a volume in use is rolled back instead"`
}

// Undeleted is the result of Undelete.
type Undeleted struct {
	ID        string   `json:"id" doc:"of the volume or instance; empty if its service has yet to create it"`
	Name      string   `json:"name"`
	Tenant    string   `json:"tenant"`
	Deletion  Deletion `json:"deletion"`
	Restore   string   `json:"restore,omitempty" doc:"id of the restore that puts the data back, if one is under way"`
	Replacing bool     `json:"replacing,omitempty" doc:"its service is about to create the instance"`
	Warnings  []string `json:"warnings,omitempty"`
}

// UndoHeader is set on responses to requests that delete data. Each value is one [Undo].
const UndoHeader = "Ciao-Undo"

// Undo describes how to recover data that a request deletes. Its text form is "instance db-1
// replace".
type Undo struct {
	Type string // volume, instance or backup; tenant or node for deletions that are purged with it
	Name string // or id; "*" means that more were omitted
	How  UndoMode
}

// UndoMode qualifies an Undo.
type UndoMode string

// Modes of an Undo.
const (
	UndoPlain       UndoMode = "plain"
	UndoReplace     UndoMode = "replace"     // a new instance takes its name at once
	UndoUnsupported UndoMode = "unsupported" // its node is too old to keep it
	UndoUnlikely    UndoMode = "unlikely"    // its node is short of disk space
	UndoPurged      UndoMode = "purged"      // Name is the number of deletions
)

func (u Undo) String() string { return u.Type + " " + u.Name + " " + string(u.How) }

// ParseUndo parses the output of Undo.String.
func ParseUndo(text string) (Undo, bool) {
	words := strings.Fields(text)
	if len(words) != 3 || !cluster.ValidName(words[0]) || words[1] != "*" && !cluster.ValidName(words[1]) && !cluster.ValidID(words[1]) {
		return Undo{}, false
	}
	return Undo{words[0], words[1], UndoMode(words[2])}, true
}
