package wrapper

import (
	"slices"
	"testing"
)

// Every wrapper dials the address from the job's configuration first, until that address rejects it. The nodes follow
// in random order.
func TestDialOrderPutsPreferredURLFirst(t *testing.T) {
	preferred := "wss://lb:443/v1/wrapper"
	nodes := []string{"wss://a:1/v1/wrapper", "wss://b:1/v1/wrapper", "wss://c:1/v1/wrapper"}
	given, err := parseURLs("wss://lb:443,wss://lb:443,wss://a:1,wss://b:1,wss://c:1")
	if err != nil {
		t.Fatal(err)
	}
	opts := &Options{}
	opts.URLs, opts.PreferredURLs = uniqueAndPreferredURLs(given)
	wantURLs := append([]string{preferred}, nodes...)
	if !slices.Equal(opts.URLs, wantURLs) || !slices.Equal(opts.PreferredURLs, []string{preferred}) {
		t.Fatalf("options = %+v, want deduplicated URLs with the repeated one preferred", opts)
	}
	second := map[string]bool{}
	for range 200 {
		s := NewSession(opts, Dependencies{}, HostInfo{}, nil)
		urls := s.dialOrder()
		if urls[0] != preferred {
			t.Fatalf("first URL = %s, want the preferred one", urls[0])
		}
		second[urls[1]] = true
		s.rejectionCounts[preferred]++
		urls = s.dialOrder()
		if urls[3] != preferred {
			t.Fatalf("dial order after a rejection = %v, want the preferred URL last", urls)
		}
	}
	if len(second) != len(nodes) {
		t.Errorf("URLs dialed second = %v, want every node", second)
	}
}
