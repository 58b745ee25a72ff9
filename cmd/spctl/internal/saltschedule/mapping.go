package saltschedule

import (
	"fmt"
	"maps"
	"slices"
)

// orderedMap is a YAML mapping or a JSON object. Like Python's dict, it keeps the order of its keys. The order matters
// because a Salt state may iterate over a mapping that it gets as an argument.
type orderedMap struct {
	keys   []any
	values map[any]any
}

func newOrderedMap() *orderedMap { return &orderedMap{values: make(map[any]any)} }

func (m *orderedMap) String() string { return formatValue(m) }

func (m *orderedMap) has(key any) bool {
	_, ok := m.values[key]
	return ok
}

func (m *orderedMap) set(key, value any) {
	if !m.has(key) {
		m.keys = append(m.keys, key)
	}
	m.values[key] = value
}

// addDefaults copies each key of defaults to m, unless m already has it. The new keys go first, as they do when Salt
// applies YAML's merge key (<<).
func (m *orderedMap) addDefaults(defaults *orderedMap) {
	added := slices.DeleteFunc(slices.Clone(defaults.keys), m.has)
	for _, key := range added {
		m.values[key] = defaults.values[key]
	}
	m.keys = append(added, m.keys...)
}

// asMap returns the contents of v if it is a mapping. Keys such as 1 or true are converted to text.
func asMap(v any) (map[string]any, bool) {
	ordered, ok := v.(*orderedMap)
	if !ok {
		return nil, false
	}
	m := make(map[string]any, len(ordered.keys))
	for _, key := range ordered.keys {
		m[fmt.Sprint(key)] = ordered.values[key]
	}
	return m, true
}

// asTextKeyedMap returns v as a Go map. It returns false unless v is a mapping with only string keys.
func asTextKeyedMap(v any) (map[string]any, bool) {
	m, ok := v.(*orderedMap)
	if !ok || slices.ContainsFunc(m.keys, isNotText) {
		return nil, false
	}
	return asMap(v)
}

// newSortedMap returns m as a mapping with sorted keys.
func newSortedMap(m map[string]any) *orderedMap {
	sorted := newOrderedMap()
	for _, key := range sortedKeys(m) {
		sorted.set(key, m[key])
	}
	return sorted
}

// findNestedKeys searches the mappings in v, at any depth, and returns each key for which matches returns true.
func findNestedKeys(v any, matches func(key string, value any) bool) (keys []string) {
	children, _ := v.([]any)
	if m, ok := v.(*orderedMap); ok {
		for _, key := range m.keys {
			if matches(fmt.Sprint(key), m.values[key]) {
				keys = append(keys, fmt.Sprint(key))
			}
			children = append(children, m.values[key])
		}
	}
	for _, child := range children {
		keys = append(keys, findNestedKeys(child, matches)...)
	}
	return keys
}

func sortedKeys(m map[string]any) []string { return slices.Sorted(maps.Keys(m)) }

// asList returns v if it is a list, or else a list that contains v.
func asList(v any) []any {
	if list, ok := v.([]any); ok {
		return list
	}
	return []any{v}
}

func isList(v any) bool {
	_, ok := v.([]any)
	return ok
}
