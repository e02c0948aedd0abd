// Package machinetest kills processes and the Docker Engine, and compares the whole machine with
// what it was before. It also extracts the commands from the pages of the manual.
//
// A Router has servers behind it, whose engines, links and disks can fail separately.
//
// A Dump is readable text in sections, with everything that a cluster could leave behind. It leaves
// out what comes and goes by itself, or belongs to a process and not to the machine; a comment at
// each place says why.
package machinetest
