package fsm

import "unique"

// Finished runs are stored in a compact encoding (see encoded_run.go). Strings that recur in many runs, such as machine
// names, are stored only once, in a table. Such a string is called a symbol, and a run refers to it by its number,
// which is its index in the table. When a run moves to another table, for example that of a snapshot, its symbol
// numbers must be remapped.

// internedSymbol is a value that many encoded runs share and refer to by number. It is either a machine name with its
// host information, or a plain string such as the name of a job, group or user.
type internedSymbol struct {
	text unique.Handle[string]
	host unique.Handle[hostInfo]
}

// hashedSymbol is an entry of a stringTable, together with the hash of its text.
type hashedSymbol struct {
	internedSymbol
	hash uint64
}

func newHashedSymbol(sym internedSymbol) hashedSymbol {
	return hashedSymbol{sym, hashString(sym.text.Value())}
}

// stringTable assigns a number to each string that is common to many runs. An encoded run stores the number instead of
// the string, to save space.
type stringTable struct {
	// list holds the symbols by number. It is only appended to, so readers can keep a slice of it without locking.
	list    []hashedSymbol
	numbers map[internedSymbol]uint32
	// texts caches the numbers of plain strings, which saves a call to unique.Make.
	texts map[string]uint32

	// remapCache remembers the results of remapSymbolNumbers. The key is the first element of another table's list, and
	// the value is indexed by that table's symbol numbers.
	remapCache map[*hashedSymbol][]uint32
}

func newStringTable() *stringTable {
	return &stringTable{
		numbers:    make(map[internedSymbol]uint32),
		texts:      make(map[string]uint32),
		remapCache: make(map[*hashedSymbol][]uint32),
	}
}

// intern adds sym to the table if it is new, and returns the symbol's number.
func (st *stringTable) intern(sym internedSymbol) uint64 {
	n, ok := st.numbers[sym]
	if !ok {
		n = uint32(len(st.list))
		st.numbers[sym] = n
		st.list = append(st.list, newHashedSymbol(sym))
	}
	return uint64(n)
}

// internText returns the number of a plain string, and adds the string to the table if it is new.
func (st *stringTable) internText(text string) uint64 {
	n, ok := st.texts[text]
	if !ok {
		handle := unique.Make(text)
		n = uint32(st.intern(internedSymbol{handle, noHostInfo}))
		st.texts[handle.Value()] = n
	}
	return uint64(n)
}

// remapSymbolNumbers rewrites the numbers slice in place. Each element is an index into oldSymbols, and becomes the
// index of the same symbol in this table. Missing symbols are added to the table.
func (st *stringTable) remapSymbolNumbers(numbers []uint64, oldSymbols []hashedSymbol) {
	// Lists are only appended to, so the address of the first element identifies a list.
	oldList := &oldSymbols[0]
	if len(st.list) > 0 && oldList == &st.list[0] {
		return // the numbers already refer to this table
	}

	// Size the cache for the list's capacity, because a later call may pass a longer slice of the same list.
	cache := st.remapCache[oldList]
	if len(cache) < len(oldSymbols) {
		cache = append(cache, make([]uint32, cap(oldSymbols)-len(cache))...)
		st.remapCache[oldList] = cache
	}

	// The cache holds each new number plus 1, so that 0 can mean "not looked up yet".
	for i, old := range numbers {
		if cache[old] == 0 {
			cache[old] = uint32(st.intern(oldSymbols[old].internedSymbol)) + 1
		}
		numbers[i] = uint64(cache[old] - 1)
	}
}

// hashString returns a 64-bit hash of text. It is FNV-1a with an extra mixing step.
func hashString(text string) uint64 {
	const (
		fnvOffsetBasis = 14695981039346656037
		fnvPrime       = 1099511628211
		goldenRatio    = 0x9e3779b97f4a7c15
	)
	h := uint64(fnvOffsetBasis)
	for i := range len(text) {
		h = (h ^ uint64(text[i])) * fnvPrime
	}

	// Names usually differ in their last bytes, so spread those over all bits.
	h ^= h >> 32
	h *= goldenRatio
	h ^= h >> 32
	return h
}
