package fsm

import "unique"

// internedSymbol is a value that many encoded runs share and refer to by number. It is either a machine name with its
// host information, or a plain string such as the name of a job, group or user.
type internedSymbol struct {
	text unique.Handle[string]
	host unique.Handle[hostInfo]
}

// hashedSymbol is an entry of the string table, together with the hash of its text.
type hashedSymbol struct {
	internedSymbol
	hash uint64
}

func newHashedSymbol(sym internedSymbol) hashedSymbol {
	return hashedSymbol{sym, hashString(sym.text.Value())}
}

// stringTable assigns numbers to shared strings (symbols), so that encoded runs can refer to them compactly. Its list
// is append-only, so readers can keep a slice of the list without locking.
type stringTable struct {
	list    []hashedSymbol
	numbers map[internedSymbol]uint32
	texts   map[string]uint32 // cache for plain strings, which avoids unique.Make

	// renumberCache caches the results of renumber for each foreign symbol list, keyed by the address of the list's
	// first element. The value has one entry per symbol of that list: its number in this table plus 1, or 0 if it has
	// not been looked up yet.
	renumberCache map[*hashedSymbol][]uint32
}

func newStringTable() *stringTable {
	return &stringTable{
		numbers:       make(map[internedSymbol]uint32),
		texts:         make(map[string]uint32),
		renumberCache: make(map[*hashedSymbol][]uint32),
	}
}

func (st *stringTable) intern(sym internedSymbol) uint64 {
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
		n = uint32(st.intern(internedSymbol{handle, noHostInfo}))
		st.texts[handle.Value()] = n
	}
	return uint64(n)
}

// remapSymbolNumbers converts each element of numbers, in place, from an index into oldSymbols to an index into this
// table. Missing symbols are added to the table.
func (st *stringTable) remapSymbolNumbers(numbers []uint64, oldSymbols []hashedSymbol) {
	if len(st.list) > 0 && &oldSymbols[0] == &st.list[0] {
		return
	}
	cache := st.renumberCache[&oldSymbols[0]]
	if len(cache) < len(oldSymbols) {
		cache = append(cache, make([]uint32, cap(oldSymbols)-len(cache))...)
		st.renumberCache[&oldSymbols[0]] = cache
	}
	for i, n := range numbers {
		if cache[n] == 0 {
			cache[n] = uint32(st.intern(oldSymbols[n].internedSymbol)) + 1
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
