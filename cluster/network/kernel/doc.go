// Package kernel implements the contracts of package network on Linux, with network namespaces,
// netlink and nftables. It reads the present state from the kernel, so a restarted daemon adopts
// what its predecessor left, and it marks the links and namespaces that it creates.
//
// Start reading at [Node], the network of a node, and [CNCI], the network of a subnet's router.
// docs/develop/networking.md describes the design.
package kernel
