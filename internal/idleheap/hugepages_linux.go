package idleheap

import (
	"fmt"
	"os"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

const hugePage = 2 << 20

// hugePages moves a large heap to transparent huge pages where the kernel gives them only on
// request, which the Go runtime never makes (ADR 63).
type hugePages struct {
	done uintptr // the heap below this address has been moved
}

// newHugePages returns nil if the kernel uses huge pages always or never.
func newHugePages() *hugePages {
	mode, _ := os.ReadFile("/sys/kernel/mm/transparent_hugepage/enabled")
	if !strings.Contains(string(mode), "[madvise]") {
		return nil
	}
	return &hugePages{}
}

// extend moves what the heap has grown by. Each part is moved once, so memory that the runtime
// releases later stays released.
func (h *hugePages) extend() {
	start, end := heapMapping()
	for at := (max(start, h.done) + hugePage - 1) &^ (hugePage - 1); at+hugePage <= end; at += hugePage {
		// It fails before Linux 6.1 and when memory is short; small pages work too.
		_, _, _ = unix.Syscall(unix.SYS_MADVISE, at, hugePage, unix.MADV_COLLAPSE)
		h.done = at + hugePage
	}
}

// heapMapping returns the bounds of the heap, from proc_pid_maps(5), or zeros.
func heapMapping() (start, end uintptr) {
	maps, _ := os.ReadFile("/proc/self/maps")
	inHeap := uintptr(unsafe.Pointer(unsafe.SliceData(maps)))
	for line := range strings.Lines(string(maps)) {
		if _, err := fmt.Sscanf(line, "%x-%x", &start, &end); err == nil && start <= inHeap && inHeap < end {
			return start, end
		}
	}
	return 0, 0
}
