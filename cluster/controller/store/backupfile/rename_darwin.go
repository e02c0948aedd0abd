package backupfile

import "golang.org/x/sys/unix"

// renameNew renames a file without replacing another.
func renameNew(from, to string) error { return unix.RenamexNp(from, to, unix.RENAME_EXCL) }
