package cache

import "testing"

func TestAddKeepsTheFirstValue(t *testing.T) {
	m := New[string, int](1)
	m.Add("a", 0)
	if got := m.Add("a", 1); got != 0 {
		t.Errorf("the second Add returned %d, want the first value", got)
	}
	if got, ok := m.Get("a"); got != 0 || !ok {
		t.Errorf("Get = %d, %v, want the first value", got, ok)
	}
}

func TestAddClearsAFullMap(t *testing.T) {
	m := New[int, int](2)
	for i := range 3 {
		m.Add(i, i)
	}
	if _, ok := m.Get(2); !ok || m.Len() != 1 {
		t.Errorf("%d entries, newest found = %v; want only the newest", m.Len(), ok)
	}
}
