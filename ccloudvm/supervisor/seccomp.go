package supervisor

import (
	"fmt"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"
)

// withOwnersSquashed calls start, in whose child processes changes of user, group and file owner
// succeed without effect. A virtiofsd before 1.13 cannot map the guest's users to the host's user.
// Without root it would fail their chown and their new files, as in containers (ADR 99).
func withOwnersSquashed[T any](start func() (T, error)) (T, error) {
	return withCallsSkipped(start, 0, unix.SYS_SETRESUID, unix.SYS_SETRESGID, unix.SYS_SETGROUPS, unix.SYS_FCHOWNAT)
}

// withoutFallocate calls start, whose child processes cannot punch holes into files. QEMU would do
// that to a mapped RAM file for each page that its guest gives up (ADR 138).
func withoutFallocate[T any](start func() (T, error)) (T, error) {
	return withCallsSkipped(start, unix.EOPNOTSUPP, unix.SYS_FALLOCATE)
}

func withCallsSkipped[T any](start func() (T, error), errno unix.Errno, numbers ...uint32) (result T, err error) {
	done := make(chan struct{})
	go func() {
		runtime.LockOSThread() // never unlocked, so no other goroutine gets the filter
		if err = skipCalls(errno, numbers); err == nil {
			result, err = start()
		}
		close(done)
		select {} // the end of the thread would send a child its parent-death signal
	}()
	<-done
	return result, err
}

// skipCalls makes system calls of this thread return a result without running; see seccomp(2).
func skipCalls(result unix.Errno, numbers []uint32) error {
	filter := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}} // the call's number
	for _, number := range numbers {
		filter = append(filter,
			unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: number, Jf: 1},
			unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(result)})
	}
	filter = append(filter, unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW})
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("set no_new_privs: %w", err)
	}
	if _, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, 0, uintptr(unsafe.Pointer(&program))); errno != 0 {
		return fmt.Errorf("install a seccomp filter: %w", errno)
	}
	return nil
}
