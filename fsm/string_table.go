package fsm

import "unique"

// symbol is a value that many packed runs share and refer to by number. It is either a machine name with its host
// information, or a plain string such as the name of a job, group or user.
type symbol struct {
	text unique.Handle[string]
	host unique.Handle[hostInfo]
}

// hashedSymbol is a symbol with the hash of its text.
type hashedSymbol struct {
	symbol
	hash uint64
}

func newHashedSymbol(sym symbol) hashedSymbol { return hashedSymbol{sym, hashString(sym.text.Value())} }

// stringTable assigns numbers to symbols. Its list is append-only, so packed data can keep the prefix that it was
// written with, and read it without a lock.
type stringTable struct {
	list    []hashedSymbol
	numbers map[symbol]uint32
	texts   map[string]uint32 // cache for plain strings, which avoids unique.Make

	// renumberCache caches the results of renumber. Its key is the first element of another symbol list. Its value maps
	// each index in that list to the number in this table plus 1, or to 0 if that symbol has not been looked up.
	renumberCache map[*hashedSymbol][]uint32
}

func newStringTable() *stringTable {
	return &stringTable{
		numbers:       make(map[symbol]uint32),
		texts:         make(map[string]uint32),
		renumberCache: make(map[*hashedSymbol][]uint32),
	}
}

func (st *stringTable) intern(sym symbol) uint64 {
	n, ok := st.numbers[sym]
	if !ok {
		n = uint32(len(st.list))
		st.numbers[sym] = n
		st.list = append(st.list, newHashedSymbol(sym))
	}
	return uint64(n)
}

func (st *stringTable) internText(text string) uint64 {
	n, ok := st.texts[text]
	if !ok {
		handle := unique.Make(text)
		n = uint32(st.intern(symbol{handle, noHostInfo}))
		st.texts[handle.Value()] = n
	}
	return uint64(n)
}

// renumber converts numbers in place from indexes in the list from to the numbers of the same symbols in this table. It
// adds missing symbols.
func (st *stringTable) renumber(numbers []uint64, from []hashedSymbol) {
	if len(st.list) > 0 && &from[0] == &st.list[0] {
		return
	}
	cache := st.renumberCache[&from[0]]
	if len(cache) < len(from) {
		cache = append(cache, make([]uint32, cap(from)-len(cache))...)
		st.renumberCache[&from[0]] = cache
	}
	for i, n := range numbers {
		if cache[n] == 0 {
			cache[n] = uint32(st.intern(from[n].symbol)) + 1
		}
		numbers[i] = uint64(cache[n] - 1)
	}
}

// hashString computes FNV-1a with an extra mixing step. That step spreads the last bytes, where names usually differ,
// over all bits.
func hashString(text string) uint64 {
	h := uint64(14695981039346656037)
	for i := range len(text) {
		h = (h ^ uint64(text[i])) * 1099511628211
	}
	h = (h ^ h>>32) * 0x9e3779b97f4a7c15
	return h ^ h>>32
}
