// Package controllers holds what a node needs in a cluster with several controllers. [Transport]
// sends its requests to whichever controller answers, and [Tasks] runs the child process that
// promotes or demotes its machine. Neither does any work for a lone controller.
package controllers
