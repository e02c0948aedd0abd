// Package shim runs one program of an instance so that it outlives the launcher and its exit code
// is known afterwards. At most one program runs for a directory, whatever killed the launcher, and
// the exit code is lost only with the shim itself or the machine. Start reading at [Shim] and
// shim.sh, the script that waits for the program.
package shim
