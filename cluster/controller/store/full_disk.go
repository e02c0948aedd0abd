package store

import "context"

// Housed is a backend that knows its disk.
type Housed interface {
	// Full says why the disk refuses ordinary writes; nil if it does not.
	Full() error
}

// Full says why the store's disk refuses ordinary writes, if the backend knows.
func (db *DB) Full() error {
	if housed, ok := db.backend.(Housed); ok {
		return housed.Full()
	}
	return nil
}

// Sized is a backend that knows how much of its quota is in use.
type Sized interface {
	// Size is the bytes in use, history included, and the quota.
	Size() (used, quota int64)
}

// Size is the bytes that the store uses and its quota; both are zero if the backend does not know.
func (db *DB) Size() (used, quota int64) {
	if sized, ok := db.backend.(Sized); ok {
		return sized.Size()
	}
	return 0, 0
}

type makesRoom struct{}

// MakingRoom marks a context's transactions as ones that delete something, or that follow from a
// delete. On a full disk the backend accepts only these.
func MakingRoom(ctx context.Context) context.Context {
	return context.WithValue(ctx, makesRoom{}, true)
}

// MakesRoom is for backends: it says whether MakingRoom marked the context.
func MakesRoom(ctx context.Context) bool { return ctx.Value(makesRoom{}) != nil }
