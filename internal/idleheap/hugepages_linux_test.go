package idleheap

import (
	"bytes"
	"testing"
	"unsafe"
)

// Whether the kernel has huge pages to spare is not up to the test; BenchmarkLarge shows the gain.
func TestHugePagesFollowTheHeapAndKeepItsContent(t *testing.T) {
	var h hugePages
	h.extend()
	const size = 80 << 20 // more than one of the runtime's arenas
	grown := bytes.Repeat([]byte{7}, size)
	h.extend()
	if end := uintptr(unsafe.Pointer(&grown[size-1])); h.done+hugePage < end {
		t.Errorf("moved up to %#x, but the heap reaches %#x", h.done, end)
	}
	if n := bytes.Count(grown, []byte{7}); n != size {
		t.Errorf("%d of %d bytes are unchanged", n, size)
	}
}
