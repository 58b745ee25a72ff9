package fsm

import (
	"cmp"

	"github.com/tidwall/btree"
)

// The state holds its B-trees as interfaces. The compiler builds every generic type that an imported type leads to, so
// fields of the concrete types would cost each importer about ten CPU seconds (see TestImportersDoNotCompileTrees).
//
// Arguments that pass through an interface move to the heap. Hot paths avoid that with treeOfMap and treeOfSet.

// orderedMap is a [btree.Map].
type orderedMap[K cmp.Ordered, V any] interface {
	Len() int
	Get(key K) (V, bool)
	Set(key K, value V) (V, bool)
	Load(key K, value V) (V, bool)
	Delete(key K) (V, bool)
	Min() (K, V, bool)
	Max() (K, V, bool)
	Keys() []K
	Values() []V
	Scan(yield func(K, V) bool)
	Reverse(yield func(K, V) bool)
	Ascend(from K, yield func(K, V) bool)
	Descend(from K, yield func(K, V) bool)
}

// orderedSet is a [btree.BTreeG].
type orderedSet[T any] interface {
	Len() int
	Get(item T) (T, bool)
	Set(item T) (T, bool)
	Delete(item T) (T, bool)
	Min() (T, bool)
	PopMin() (T, bool)
	Items() []T
	Scan(yield func(T) bool)
	Ascend(from T, yield func(T) bool)
	Descend(from T, yield func(T) bool)
}

func newOrderedMap[K cmp.Ordered, V any]() orderedMap[K, V] { return new(btree.Map[K, V]) }

// newOrderedSet returns an empty set without locks. Readers need none, because they work on copies.
func newOrderedSet[T any](less func(a, b T) bool) orderedSet[T] {
	return btree.NewBTreeGOptions(less, btree.Options{NoLocks: true})
}

func treeOfMap[K cmp.Ordered, V any](m orderedMap[K, V]) *btree.Map[K, V] {
	return m.(*btree.Map[K, V])
}

func treeOfSet[T any](s orderedSet[T]) *btree.BTreeG[T] { return s.(*btree.BTreeG[T]) }

// copyMap takes O(1), because the copies share their nodes until one is modified. So does copySet.
func copyMap[K cmp.Ordered, V any](m orderedMap[K, V]) orderedMap[K, V] { return treeOfMap(m).Copy() }

func copySet[T any](s orderedSet[T]) orderedSet[T] { return treeOfSet(s).Copy() }
