package xattr

import (
	"archive/tar"
	"cmp"
	"encoding/binary"
	"math"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/internal/sorting"
)

// TarOptions make GNU tar extract the allowed attributes, with or without capabilities.
func TarOptions(capabilities bool) []string {
	const include = "--xattrs-include="
	options := []string{"--xattrs", include + userPrefix + "*", include + accessACL, include + defaultACL}
	if capabilities {
		options = append(options, include+capability)
	}
	return options
}

// OfMember returns the attributes of an archive's member, for [Set].
func OfMember(header *tar.Header) map[string]string {
	// `tar --acls` writes ACLs as text. `tar --xattrs` writes the kernel's form, which wins because
	// it has ids instead of names.
	attributes := map[string]string{
		accessACL:  encodeACL(header.PAXRecords["SCHILY.acl.access"]),
		defaultACL: encodeACL(header.PAXRecords["SCHILY.acl.default"]),
	}
	for key, value := range header.PAXRecords {
		if name, found := strings.CutPrefix(key, "SCHILY.xattr."); found {
			attributes[strings.ReplaceAll(strings.ReplaceAll(name, "%3D", "="), "%25", "%")] = value
		}
	}
	return attributes
}

// aclEntry is an entry of an ACL in the kernel's form (linux/posix_acl_xattr.h).
type aclEntry struct {
	Tag, Permissions uint16
	ID               uint32
}

// aclTags are the tags of entries without an id. For a named user or group, the tag is doubled.
var aclTags = map[string]uint16{"user": 0x01, "group": 0x04, "mask": 0x10, "other": 0x20}

// encodeACL converts entries of the form TAG:[NAME]:PERMISSIONS[:ID]. It omits those that have a
// name and no id, because the node's accounts are not the archive's. The kernel checks the result.
func encodeACL(text string) string {
	var entries []aclEntry
	for line := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' || r == '\n' }) {
		line, _, _ = strings.Cut(line, "#")
		var fields [4]string
		copy(fields[:], strings.Split(strings.TrimSpace(line), ":"))
		entry := aclEntry{Tag: aclTags[fields[0]], ID: math.MaxUint32}
		if fields[1] != "" {
			id, err := strconv.ParseUint(cmp.Or(fields[3], fields[1]), 10, 32)
			if err != nil {
				continue
			}
			entry.Tag, entry.ID = 2*entry.Tag, uint32(id)
		}
		for bit, letter := range "xwr" {
			if strings.ContainsRune(fields[2], letter) {
				entry.Permissions |= 1 << bit
			}
		}
		entries = append(entries, entry)
	}
	if len(entries) == 0 {
		return ""
	}
	sorting.Sort(entries, func(a, b aclEntry) int { return cmp.Or(cmp.Compare(a.Tag, b.Tag), cmp.Compare(a.ID, b.ID)) })
	const version = "\x02\x00\x00\x00"
	encoded, _ := binary.Append([]byte(version), binary.LittleEndian, entries) // they have a fixed size
	return string(encoded)
}
