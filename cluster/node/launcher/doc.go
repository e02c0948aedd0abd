// Package launcher is the agent of a node: it makes the node run what the controller wants.
// Commands can be repeated and can arrive late, and a launcher that was killed at any instruction
// is followed by one that continues from the records on disk. Start reading at owner.go, the
// goroutine that works for one instance, and statemachine.go, which decides its next step.
package launcher
