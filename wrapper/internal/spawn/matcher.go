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

// pendingNode is a trie node that still needs its children.
type pendingNode struct {
	index    int32    // the node's position in patternMatcher.nodes
	depth    int32    // the length of the node's prefix
	patterns []string // the patterns that start with that prefix, sorted
}

// newPatternMatcher returns a matcher for the given patterns, none of which may be empty. It sorts the slice in place.
func newPatternMatcher(patterns []string) *patternMatcher {
	// After sorting, the patterns that share a prefix are adjacent, and the shortest comes first.
	slices.Sort(patterns)

	// Start with the root, which stands for the empty prefix, and build the trie in breadth-first order. A node's
	// fallback has a shorter prefix, so it is always complete before the node needs it.
	m := &patternMatcher{nodes: make([]trieNode, 1), labels: make([]byte, 1)}
	queue := []pendingNode{{patterns: slices.Compact(patterns)}}
	for len(queue) > 0 {
		parent := queue[0]
		queue = queue[1:]

		// If the prefix is itself a pattern, that pattern comes first. All others are longer.
		longer := parent.patterns
		isPattern := len(longer) > 0 && len(longer[0]) == int(parent.depth)
		if isPattern {
			longer = longer[1:]
		}
		startsLongerPattern := len(longer) > 0
		m.setMatchLengths(parent, isPattern, startsLongerPattern)

		// Add one child for each group of patterns that have the same next byte.
		m.nodes[parent.index].firstChild = int32(len(m.nodes))
		for len(longer) > 0 {
			group := longer[:countSameByteAt(longer, parent.depth)]
			child := m.addChild(parent.index, group[0][parent.depth])
			queue = append(queue, pendingNode{index: child, depth: parent.depth + 1, patterns: group})
			longer = longer[len(group):]
		}
		m.nodes[parent.index].endChild = int32(len(m.nodes))
	}
	return m
}

// setMatchLengths sets the "matched" and "partial" fields of a trie node. The two flags say whether the node's text is
// a complete pattern, and whether a longer pattern starts with that text.
func (m *patternMatcher) setMatchLengths(p pendingNode, isPattern, startsLongerPattern bool) {
	node := &m.nodes[p.index]
	fallback := m.nodes[node.fallback]
	node.matched, node.partial = fallback.matched, fallback.partial
	if isPattern {
		node.matched = p.depth
	}
	if startsLongerPattern {
		node.partial = p.depth
	}
}

// addChild adds a trie node under the given parent, and returns the new node's index. The label is the byte that leads
// from the parent to the new node.
func (m *patternMatcher) addChild(parent int32, label byte) int32 {
	index := int32(len(m.nodes))
	var child trieNode
	if parent == 0 {
		m.root[label] = index // a child of the root falls back to the root
	} else {
		child.fallback = m.nextState(m.nodes[parent].fallback, label)
	}
	m.nodes = append(m.nodes, child)
	m.labels = append(m.labels, label)
	return index
}

// countSameByteAt counts consecutive patterns, starting with the first one, that have the same byte at the given
// position.
func countSameByteAt(patterns []string, position int32) int {
	n := 1
	for n < len(patterns) && patterns[n][position] == patterns[0][position] {
		n++
	}
	return n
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
