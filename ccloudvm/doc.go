// Package ccloudvm is the vocabulary of the development VM tool: what a workload asks for (Spec,
// VM, Mount, Drive, Port), what an instance is (Instance, State) and the classes that its errors
// belong to.
//
// It holds plain values only: no I/O, no locks, no live objects. The packages below it do the work,
// and README.md in this directory lists them.
package ccloudvm
