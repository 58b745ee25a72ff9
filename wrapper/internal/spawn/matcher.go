package spawn

import (
	"bytes"
	"slices"
)

// The matcher stores its patterns in a trie: a tree in which each node stands for a prefix of a pattern, and each edge
// adds one byte. While reading a stream, it stays at the node for the longest prefix that the stream ends with.
//
// If that node has no edge for the next byte, the matcher falls back to the node for a shorter prefix and tries again.
// For example, with the patterns "abx" and "by", the node "ab" falls back to "b", which finds "by" in the text "aby".

// patternMatcher finds many patterns at once in a stream, using the Aho-Corasick algorithm. The caller keeps the state
// of the search, which is an index into nodes and starts at 0.
type patternMatcher struct {
	nodes  []trieNode // the trie in breadth-first order, so that a node's children are adjacent
	labels []byte     // labels[i] is the byte on the edge that leads to nodes[i]
	root   [256]int32 // root[c] is the state after reading c in state 0, which is the common case
}

// trieNode is a node in a patternMatcher's trie. It stands for a prefix of at least one pattern.
type trieNode struct {
	firstChild, endChild int32 // the children are nodes[firstChild:endChild]
	fallback             int32 // the node for this prefix's longest proper suffix that is in the trie
	matched              int32 // length of the longest pattern that this prefix ends with, or 0
	partial              int32 // how many of this prefix's last bytes may still grow into a pattern
}

// newPatternMatcher returns a matcher for the given patterns, none of which may be empty. It sorts the slice in place.
func newPatternMatcher(patterns []string) *patternMatcher {
	// After sorting, the patterns that share a prefix are adjacent, and the shortest comes first.
	slices.Sort(patterns)

	// The nodes are built in breadth-first order. The queue has an entry for each node that still needs its children.
	type entry struct {
		depth    int32    // the length of the node's prefix
		patterns []string // the patterns that start with that prefix
	}
	queue := []entry{{0, slices.Compact(patterns)}}
	m := &patternMatcher{nodes: make([]trieNode, 1), labels: make([]byte, 1)}

	for i := 0; len(queue) > 0; i++ {
		depth := queue[0].depth
		rest := queue[0].patterns
		queue = queue[1:]

		// A node inherits the matches of its fallback, unless it has longer ones of its own.
		node := m.nodes[i]
		node.matched = m.nodes[node.fallback].matched
		node.partial = m.nodes[node.fallback].partial
		if len(rest) > 0 && len(rest[0]) == int(depth) {
			node.matched = depth
			rest = rest[1:]
		}

		// Add one child for each group of patterns that have the same next byte.
		node.firstChild = int32(len(m.nodes))
		for len(rest) > 0 {
			node.partial = depth
			label := rest[0][depth]
			groupSize := 1
			for groupSize < len(rest) && rest[groupSize][depth] == label {
				groupSize++
			}

			var child trieNode
			if i == 0 {
				m.root[label] = int32(len(m.nodes))
			} else {
				child.fallback = m.nextState(node.fallback, label)
			}
			m.nodes = append(m.nodes, child)
			m.labels = append(m.labels, label)
			queue = append(queue, entry{depth + 1, rest[:groupSize]})
			rest = rest[groupSize:]
		}
		node.endChild = int32(len(m.nodes))
		m.nodes[i] = node
	}
	return m
}

// nextState returns the matcher's state after it reads the byte c in the given state.
func (m *patternMatcher) nextState(state int32, c byte) int32 {
	for state != 0 {
		node := &m.nodes[state]
		if i := bytes.IndexByte(m.labels[node.firstChild:node.endChild], c); i >= 0 {
			return node.firstChild + int32(i)
		}
		state = node.fallback
	}
	return m.root[c]
}
