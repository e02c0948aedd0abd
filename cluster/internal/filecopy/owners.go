package filecopy

import (
	"archive/tar"
	"io/fs"
)

// savedOwner marks the entries from snapshots and backups, whose numeric owners are those that an
// instance gave them. It is a pax comment, which tar(1) ignores.
var savedOwner = map[string]string{"comment": "ciao: saved owner"}

// HasSavedOwner reports whether an entry keeps its owner when it is copied into a container. Many
// images start as root and then switch to a user who cannot read root's files.
func HasSavedOwner(h *tar.Header) bool { return h.PAXRecords["comment"] == savedOwner["comment"] }

// ownerOf returns zeros on Windows, and for sockets.
func ownerOf(info fs.FileInfo) (uid, gid int) {
	h, err := tar.FileInfoHeader(numericOwner{info}, "")
	if err != nil {
		return 0, 0
	}
	return h.Uid, h.Gid
}

// numericOwner keeps package tar from looking names up, perhaps in the /etc/passwd of an instance.
type numericOwner struct{ fs.FileInfo }

func (numericOwner) Uname() (string, error) { return "", nil }
func (numericOwner) Gname() (string, error) { return "", nil }
