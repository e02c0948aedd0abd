package pidfd

import (
	"context"
	"time"

	"golang.org/x/sys/unix"
)

// reapWait is how long KillTree waits for killed processes to be reaped by their parents.
const reapWait = 100 * time.Millisecond

// KillTree kills a process and its descendants. Children go first, so that their parents can reap
// them: in a container whose PID 1 reaps nothing, orphans would stay as zombies. A process that is
// forked meanwhile may survive.
func KillTree(ctx context.Context, pid int) {
	root, err := Lookup(pid)
	if err != nil {
		return
	}
	var levels [][]ID
	children := childrenByParent()
	for level := []ID{root.ID}; len(level) > 0; {
		levels, level = append(levels, level), nil
		for _, parent := range levels[len(levels)-1] {
			level = append(level, children[parent.PID]...)
			delete(children, parent.PID)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, 5*reapWait)
	defer cancel()
	for depth := len(levels) - 1; depth >= 0; depth-- {
		for _, id := range levels[depth] {
			_ = id.Signal(unix.SIGKILL) // the others are killed all the same
		}
		if depth > 0 {
			awaitReaped(ctx, levels[depth])
		}
	}
}

func childrenByParent() map[int][]ID {
	children := map[int][]ID{}
	for _, stat := range processes() {
		children[stat.Parent] = append(children[stat.Parent], stat.ID)
	}
	return children
}

func awaitReaped(ctx context.Context, killed []ID) {
	deadline := time.Now().Add(reapWait)
	for _, id := range killed {
		for _, found := id.Stat(); found && ctx.Err() == nil && time.Now().Before(deadline); _, found = id.Stat() {
			time.Sleep(time.Millisecond)
		}
	}
}
