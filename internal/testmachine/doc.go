// Command testmachine runs a command on a machine of its own: with its own processes, network,
// mounts, control groups and Docker Engine. Tests may set clusters up there and kill every daemon,
// while the user's engine, containers and clusters run on.
//
//	testmachine [--caller] COMMAND [ARGUMENT…]
//
// With --caller the command is run by whose home $HOME is, whoever called sudo, and may become root
// by setpriv(1): so go(1) leaves no files of root in caches, while it has tests run by root.
//
// `go test -exec` takes testmachine, too. It needs root, dockerd, and the directory of the images
// for virtual machines, which it fills first: the new machine has no way out to the network.
//
// CIAO_TEST_ENGINE selects an engine of bin/newest and its image store, as in 26/graph or
// 28/containerd. The command is not run if the engine reports another version or store.
// CIAO_TEST_RESTIC selects a restic of bin/newest: 0.14, 0.18 or newest.
//
// The command's first process is in new namespaces (namespaces(7)). /run, /tmp, /var/log and the
// directories of Docker and ciao are empty, and /etc is a copy without ciao's files. They are kept
// below /var/tmp/ciao-testmachine-*. Where systemd runs, it provides the control groups. The kernel
// ends all processes when the command ends or testmachine is killed. The next testmachine removes
// the files and control groups that a killed one left.
package main
