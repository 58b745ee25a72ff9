package spawn

import (
	"bytes"
	"slices"
)

// patternMatcher finds many patterns at once in a stream, using the Aho-Corasick algorithm. The time per byte hardly
// depends on the number of patterns. A state is an index into the nodes slice, and 0 is the initial state.
type patternMatcher struct {
	nodes  []trieNode // a trie in breadth-first order, so that a node's children are adjacent
	labels []byte     // labels[i] is the byte that leads from its parent to nodes[i]
	root   [256]int32 // the next state after state 0, where most output stays
}

// trieNode is a node in a patternMatcher's trie. It stands for a prefix of at least one pattern.
type trieNode struct {
	firstChild, endChild int32
	fallback             int32 // the node of the longest proper suffix that is in the trie
	matched              int32 // length of the longest pattern that ends here, or 0
	partial              int32 // length of the longest suffix that more input can extend to a pattern
}

// newPatternMatcher returns a matcher for the given patterns, none of which may be empty. It sorts the slice in place.
func newPatternMatcher(patterns []string) *patternMatcher {
	slices.Sort(patterns)
	// Each node has one entry in the queue: its depth, and the patterns that start with its prefix.
	type entry struct {
		depth    int32
		patterns []string
	}
	queue := []entry{{0, slices.Compact(patterns)}}
	m := &patternMatcher{nodes: make([]trieNode, 1), labels: make([]byte, 1)}
	for i := 0; len(queue) > 0; i++ {
		depth := queue[0].depth
		rest := queue[0].patterns
		queue = queue[1:]
		node := m.nodes[i]
		node.matched = m.nodes[node.fallback].matched
		node.partial = m.nodes[node.fallback].partial
		if len(rest) > 0 && len(rest[0]) == int(depth) {
			node.matched = depth
			rest = rest[1:]
		}
		node.firstChild = int32(len(m.nodes))
		for len(rest) > 0 {
			node.partial = depth
			label := rest[0][depth]
			n := 1
			for n < len(rest) && rest[n][depth] == label {
				n++
			}
			var child trieNode
			if i == 0 {
				m.root[label] = int32(len(m.nodes))
			} else {
				child.fallback = m.nextState(node.fallback, label)
			}
			m.nodes = append(m.nodes, child)
			m.labels = append(m.labels, label)
			queue = append(queue, entry{depth + 1, rest[:n]})
			rest = rest[n:]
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
