// Package sorting sorts slices of structs with less binary size. Package slices instantiates its
// whole algorithm for each element type, at about 20 KiB each; these functions share one copy. Use
// slices for basic types and in hot paths, because each call here allocates.
package sorting

import (
	"iter"
	"slices"
	"sort"
)

// Sort is slices.SortFunc.
func Sort[T any](items []T, compare func(a, b T) int) {
	sort.Slice(items, func(i, j int) bool { return compare(items[i], items[j]) < 0 })
}

// SortStable is slices.SortStableFunc.
func SortStable[T any](items []T, compare func(a, b T) int) {
	sort.SliceStable(items, func(i, j int) bool { return compare(items[i], items[j]) < 0 })
}

// Sorted is slices.SortedStableFunc.
func Sorted[T any](items iter.Seq[T], compare func(a, b T) int) []T {
	sorted := slices.Collect(items)
	SortStable(sorted, compare)
	return sorted
}
