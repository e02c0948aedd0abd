package cluster

import (
	"fmt"
	"strings"
)

// maxListed is how many items an error about user data names.
const maxListed = 20

// WouldLose is the error, of class ErrConflict, that refuses to delete user data. Each item is a
// noun phrase such as "volume db of tenant blue". It returns nil if there are none.
func WouldLose(items []string) error {
	if len(items) == 0 {
		return nil
	}
	list := strings.Join(items[:min(len(items), maxListed)], ", ")
	if more := len(items) - maxListed; more > 0 {
		list += fmt.Sprintf(" and %d more", more)
	}
	return fmt.Errorf("%w: this data would be lost: %s", ErrConflict, list)
}
