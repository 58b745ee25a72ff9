package column

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func TestColumnRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		base, spread := rapid.Uint64().Draw(t, "base"), rapid.Uint64().Draw(t, "spread")
		near := rapid.Map(rapid.Uint64Range(0, spread), func(d uint64) uint64 { return base + d })
		value := rapid.OneOf(near, near, near, near, rapid.Just[uint64](0), rapid.Uint64())
		values := rapid.SliceOfN(value, 1, 300).Draw(t, "values")
		encode := rapid.SampledFrom([]func([]byte, []uint64) []byte{Append, AppendFixedWidth}).Draw(t, "how")
		var c Column
		rest, ok := c.Read(append(encode(nil, values), "end"...), len(values))
		if !ok || string(rest) != "end" {
			t.Fatalf("Read: ok = %t, rest = %q; want true and \"end\"", ok, rest)
		}
		for i, want := range values {
			if got := c.At(i); got != want {
				t.Fatalf("At(%d) = %d, want %d", i, got, want)
			}
		}
		var tallied []uint64
		c.CountValues(len(values), func(v uint64, count int) {
			tallied = append(tallied, slices.Repeat([]uint64{v}, count)...)
		})
		slices.Sort(tallied)
		if !slices.Equal(tallied, slices.Sorted(slices.Values(values))) {
			t.Fatalf("tallied values = %v, want the input values", tallied)
		}
		maxValue := slices.Max(values)
		if c.AllBelow(len(values), maxValue) || (maxValue+1 > maxValue && !c.AllBelow(len(values), maxValue+1)) {
			t.Fatalf("AllBelow disagrees with the maximum value %d", maxValue)
		}
		from := rapid.IntRange(0, len(values)-1).Draw(t, "from")
		got := make([]uint64, rapid.IntRange(0, len(values)-from).Draw(t, "count"))
		c.CopyTo(got, from)
		if !slices.Equal(got, values[from:from+len(got)]) {
			t.Fatalf("values from index %d = %v, want the input values", from, got)
		}
	})
}

func TestAppendStoresOutliersCompactly(t *testing.T) {
	values := make([]uint64, 4000)
	for i := range values {
		values[i] = 60_000 + uint64(i%256)
	}
	values[7], values[3000] = 0, 1<<40
	if n := len(Append(nil, values)); n > 4000+30 {
		t.Errorf("4,000 8-bit values with two outliers use %d bytes, want at most 4030", n)
	}
}

func FuzzRead(f *testing.F) {
	f.Add(Append(nil, []uint64{1, 1, 1, 1, 1, 1 << 50, 1}), uint8(7))
	f.Add([]byte{0x80 | 60, 0, 3}, uint8(2))
	f.Fuzz(func(t *testing.T, b []byte, n uint8) {
		var c Column
		if _, ok := c.Read(b, int(n)); !ok {
			return
		}
		all := make([]uint64, n)
		c.CopyTo(all, 0)
		for i, v := range all {
			if c.At(i) != v {
				t.Fatalf("At(%d) = %d, want %d as in the bulk read", i, c.At(i), v)
			}
		}
	})
}
