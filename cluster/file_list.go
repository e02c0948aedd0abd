package cluster

import "time"

// FileType is the type of a FileEntry.
type FileType string

// Types of files.
const (
	FileRegular   FileType = "file"
	FileDirectory FileType = "directory"
	FileLink      FileType = "link"
	FileSpecial   FileType = "special" // a pipe, socket or device, which cannot be copied
)

// FileEntry describes a file in a snapshot or backup.
type FileEntry struct {
	Name     string    `json:"name" doc:"bytes that are not UTF-8 appear as U+FFFD"`
	Type     FileType  `json:"type" doc:"file, directory, link or special"`
	Bytes    int64     `json:"bytes" doc:"the size of a regular file"`
	Mode     string    `json:"mode,omitempty" doc:"permissions in octal; absent for a directory that is, or leads to, a mount point"`
	Modified time.Time `json:"modified,omitzero"`
}

// FileList is one page of a directory in a snapshot or backup, or a single file.
type FileList struct {
	Directory string      `json:"directory" doc:"the absolute path that contains the items, with symbolic links resolved"`
	Items     []FileEntry `json:"items" doc:"sorted by name"`
	Total     int         `json:"total" doc:"number of items on all pages"`
	Next      string      `json:"next,omitempty" doc:"the value of after for the next page; absent on the last"`
}
