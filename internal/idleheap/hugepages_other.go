//go:build !linux

package idleheap

type hugePages struct{}

func newHugePages() *hugePages { return nil }

func (*hugePages) extend() {}
