package cluster

import (
	"slices"
	"strconv"
	"strings"
)

// Signal is a Linux signal as Docker's STOPSIGNAL accepts it: SIGINT, INT, int, 2 or SIGRTMIN+3.
type Signal string

// signalNames are the standard signals in the order of their numbers, from 1 (signal(7)). They are
// listed here because a client on another system must validate them, too.
var signalNames = strings.Fields(`HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT
	CHLD CONT STOP TSTP TTIN TTOU URG XCPU XFSZ VTALRM PROF WINCH IO PWR SYS`)

// The range of real-time signals that glibc leaves to programs.
const signalRTMin, signalRTMax = 34, 64

// Number returns the signal's number on Linux, or 0 if it is not a signal.
func (s Signal) Number() int {
	if n, err := strconv.ParseUint(string(s), 10, 8); err == nil && n <= signalRTMax {
		return int(n)
	}
	name := strings.TrimPrefix(strings.ToUpper(string(s)), "SIG")
	for n := signalRTMin; n <= signalRTMax; n++ {
		if name == realTimeName("RTMIN", "+", n-signalRTMin) || name == realTimeName("RTMAX", "-", signalRTMax-n) {
			return n
		}
	}
	return slices.Index(signalNames, name) + 1
}

func realTimeName(base, sign string, offset int) string {
	if offset == 0 {
		return base
	}
	return base + sign + strconv.Itoa(offset)
}
