package saltclient

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"
)

// These cases are real returns from Salt 3006 to 3008.
func TestDecodeReturn(t *testing.T) {
	for _, c := range []struct {
		json string
		want Return
	}{
		{`{"return": {"pid": 1, "retcode": 7, "stdout": "out", "stderr": "err"}, "retcode": 7, "success": false}`,
			Return{Code: 7, Stdout: "out", Stderr: "err"}},
		{
			`{"return": {"stdout": "['sleep', '5'] : Timed out after 1 seconds", "stderr": "", "retcode": 1, ` +
				`"pid": 2}, "retcode": 0, "success": true}`,
			Return{Code: 1, Success: true, TimedOut: true, Stdout: "['sleep', '5'] : Timed out after 1 seconds"},
		},
		{`{"return": {"pid": 2535, "retcode": null, "stdout": "", "stderr": ""}, "retcode": 0}`, Return{Success: true}},
		{`{"return": "'nosuch.fun' is not available.", "out": "nested", "retcode": 1, "success": false}`,
			Return{Code: 1, SaltError: "'nosuch.fun' is not available."}},
		{`{"return": "ERROR: User 'x' is not available", "retcode": 1}`,
			Return{Code: 1, Success: true, SaltError: "ERROR: User 'x' is not available"}},
		{`{"return": "hi", "retcode": 0, "success": true}`, Return{Success: true, Stdout: "hi"}},
		{`{"return": {"id": "m", "pid": 4}, "retcode": 3, "success": false}`,
			Return{Code: 3, Stdout: `{"id": "m", "pid": 4}`}},
		{`{"return": true, "retcode": 0}`, Return{Success: true, Stdout: "true"}},
		{`{"return": null}`, Return{Success: true}},
		{`{}`, Return{Success: true}},
		{`{"return": [1], "retcode": -9, "success": false}`, Return{Code: -9, Stdout: "[1]"}},
	} {
		var r rawMinionReturn
		if err := json.Unmarshal([]byte(c.json), &r); err != nil {
			t.Fatal(err)
		}
		if got := r.decode(); got != c.want {
			t.Errorf("%s:\n got %+v\nwant %+v", c.json, got, c.want)
		}
	}
}

func FuzzDecodeReturn(f *testing.F) {
	f.Add([]byte(`{"minion": "m", "return": {"stdout": 1}, "retcode": 7}`))
	f.Add([]byte(`{"return": {"stdout": "x", "retcode": "7"}}`))
	f.Fuzz(func(_ *testing.T, b []byte) {
		var r rawMinionReturn
		if json.Unmarshal(b, &r) == nil {
			r.decode()
		}
	})
}

func TestReturnCacheIsBounded(t *testing.T) {
	cache, minions := newReturnCache(), []string{"m"}
	cache.maxBytes = 64 << 10
	big := rawMinionReturn{Minion: "m", Return: json.RawMessage(`"` + strings.Repeat("x", 1<<10) + `"`)}
	for i := range 74 {
		cache.addReturn(fmt.Sprint("big", i), big)
	}
	if cache.bytes > cache.maxBytes || len(cache.jobs) != len(cache.order) ||
		len(cache.returnsForMinions("big0", minions)) != 0 ||
		len(cache.returnsForMinions(cache.order[len(cache.order)-2], minions)) != 1 {
		t.Errorf("the cache has %d bytes in %d jobs, want the oldest evicted to fit maxBytes",
			cache.bytes, len(cache.jobs))
	}
	for i := range maxCachedJobs + 10 {
		cache.returnsForMinions(fmt.Sprint(i), minions)
	}
	if len(cache.jobs) != maxCachedJobs || len(cache.order) != maxCachedJobs || cache.bytes != 0 {
		t.Errorf("the cache has %d jobs and %d bytes, want maxCachedJobs and 0", len(cache.jobs), cache.bytes)
	}
	now := time.Unix(1_800_000_000, 0)
	var all []string
	for i := range 74 {
		all = append(all, fmt.Sprint("m", i))
		big.Minion = all[i]
		cache.addReturn("one job", big)
	}
	cached := cache.returnsForMinions("one job", all)
	missing := cache.takeMinionsDueForLookup("one job", all, now)
	if cache.bytes > cache.maxBytes || len(cached) < 50 || len(cached)+len(missing) != len(all) {
		t.Errorf("oversized job: %d bytes, %d cached, %d missing; want 50+ within maxBytes, rest missing",
			cache.bytes, len(cached), len(missing))
	}
}

func TestReturnCacheReserveLookup(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	cache, both := newReturnCache(), []string{"b", "a"}
	assertStrings(t, "an unknown id, at once", cache.takeMinionsDueForLookup("unknown", both, now), both...)
	assertStrings(t, "not again at once", cache.takeMinionsDueForLookup("unknown", both, now))
	cache.recordJobCacheLookupSuccess("unknown", time.Second)
	assertStrings(t, "a slow lookup is made rarer",
		cache.takeMinionsDueForLookup("unknown", both, now.Add(19*time.Second)))
	assertStrings(t, "but not given up",
		cache.takeMinionsDueForLookup("unknown", both, now.Add(20*time.Second)), both...)
	cache.addReturn("1", rawMinionReturn{Minion: "a"})
	assertStrings(t, "one is missing", cache.takeMinionsDueForLookup("1", both, now), "b")
	cache.addReturn("1", rawMinionReturn{Minion: "b"})
	assertStrings(t, "all are there", cache.takeMinionsDueForLookup("1", both, now.Add(time.Hour)))
	cache.addReturn("1", rawMinionReturn{Minion: "b", Return: json.RawMessage(`"later"`)})
	if got := cache.returnsForMinions("1", both); len(got) != 2 || got[0].Minion != "a" || got[1].Stdout != "" {
		t.Errorf("returns = %+v, want the first return of a and of b", got)
	}
}
