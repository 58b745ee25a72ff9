// Package sets builds sets from lists.
package sets

// Of returns the set of the given items. It is never nil, so the caller may add to it.
func Of[T comparable](items []T) map[T]bool {
	set := make(map[T]bool, len(items))
	for _, item := range items {
		set[item] = true
	}
	return set
}
