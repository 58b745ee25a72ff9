package fsm

import "unique"

// word is a text that many packed runs repeat and refer to by number: a machine with what its wrapper said of the host, or the name of a
// job, a group or a person.
type word struct {
	text  unique.Handle[string]
	sight unique.Handle[sight]
}

// listed is a word with the hash of its text.
type listed struct {
	word
	hash uint64
}

func listWord(w word) listed { return listed{w, hashOf(w.text.Value())} }

// lexicon numbers words. The list only grows, so whatever was packed keeps the part that it saw, and needs no lock to read it.
type lexicon struct {
	list    []listed
	numbers map[word]uint32
	texts   map[string]uint32 // spares unique.Make

	// known has, for other lists by their first word, the number here plus 1 of each of their words that was asked for.
	known map[*listed][]uint32
}

func newLexicon() *lexicon {
	return &lexicon{numbers: make(map[word]uint32), texts: make(map[string]uint32), known: make(map[*listed][]uint32)}
}

func (x *lexicon) number(of word) uint64 {
	n, ok := x.numbers[of]
	if !ok {
		n = uint32(len(x.list))
		x.numbers[of], x.list = n, append(x.list, listWord(of))
	}
	return uint64(n)
}

func (x *lexicon) text(text string) uint64 {
	n, ok := x.texts[text]
	if !ok {
		handle := unique.Make(text)
		n = uint32(x.number(word{handle, noSight}))
		x.texts[handle.Value()] = n
	}
	return uint64(n)
}

// renumber replaces numbers of another list by those that the same words have here.
func (x *lexicon) renumber(numbers []uint64, from []listed) {
	if len(x.list) > 0 && &from[0] == &x.list[0] {
		return
	}
	known := x.known[&from[0]]
	if len(known) < len(from) {
		known = append(known, make([]uint32, cap(from)-len(known))...)
		x.known[&from[0]] = known
	}
	for i, n := range numbers {
		if known[n] == 0 {
			known[n] = uint32(x.number(from[n].word)) + 1
		}
		numbers[i] = uint64(known[n] - 1)
	}
}

// hashOf is FNV-1a with a last round that spreads the final bytes, in which names tend to differ, over all bits.
func hashOf(text string) uint64 {
	h := uint64(14695981039346656037)
	for i := range len(text) {
		h = (h ^ uint64(text[i])) * 1099511628211
	}
	h = (h ^ h>>32) * 0x9e3779b97f4a7c15
	return h ^ h>>32
}
