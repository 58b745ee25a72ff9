package server

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
)

// newSummarizerAt returns a Summarizer for an empty state.
func newSummarizerAt(now time.Time) *summary.Summarizer {
	service := summary.New(summary.Config{Now: func() time.Time { return now }})
	return service.SummarizerFor(fsm.New(fsm.Options{}).View())
}

// A cached job must never differ from a freshly encoded one.
func TestJobCacheInvalidation(t *testing.T) {
	now := time.Date(2026, 11, 23, 7, 5, 0, 0, time.UTC)
	window := func(from time.Time) *model.Window {
		return &model.Window{Scope: model.ScopeJob, Name: "j", Pause: true, FromMillis: from.UnixMilli()}
	}
	schedule := model.Schedule{Sec: "30", Min: "*", Hour: "*", Dom: "*", Mon: "*", Dow: "*", Year: "*"}
	job := model.JobStatus{Job: &model.Job{Name: "j", Command: "a", Schedule: schedule}}
	s := new(roleBackend)
	for _, step := range []struct {
		name       string
		change     func()
		wantCached bool
	}{
		{"the first", func() {}, false},
		{"nothing", func() {}, true},
		{"just before the tick", func() { now = now.Add(29*time.Second + 999*time.Millisecond) }, true},
		{"at the tick", func() { now = now.Add(time.Millisecond) }, false},
		{"the clock went back", func() { now = now.Add(-time.Second) }, false},
		{"a run", func() { job.LastRun = &model.Run{Num: 1, Job: "j"} }, false},
		{"the run's next state", func() { r := *job.LastRun; r.State = model.RunOK; job.LastRun = &r }, false},
		{"its end", func() { job.StatusRun = job.LastRun }, false},
		{"one is active", func() { job.ActiveRuns++ }, false},
		{"a skip", func() { job.Skipped++ }, false},
		{"a prerequisite is missing", func() { job.PendingPredecessors = []string{"dump"} }, false},
		{"a revision", func() { job.Revision++ }, false},
		{"a definition", func() { c := *job.Job; c.Command = "b"; job.Job = &c }, false},
		{"a line more in the file", func() { c := *job.Job; c.Source = "f.yaml:2"; job.Job = &c }, false},
		{"a pause to come", func() { job.Paused = window(now.Add(5 * time.Second)) }, false},
		{"it begins", func() { now = now.Add(5 * time.Second) }, false},
		{"it ends", func() { job.Paused = nil }, false},
	} {
		before := s.jobCache.entries["j"].item
		step.change()
		start, _ := cronexpr.CompileCached(&schedule).Next(now)
		next := api.TimeOf(start)
		got, err := s.encodeJob(newSummarizerAt(now), &job, next)
		if err != nil {
			t.Fatal(err)
		}
		if (got == before) != step.wantCached {
			t.Errorf("%s: cached = %v, want %v", step.name, got == before, step.wantCached)
		}
		want, err := json.Marshal(summary.JobOf(&job, now, next))
		if err != nil || string(got.json) != string(want) {
			t.Errorf("%s: %s, want %s (%v)", step.name, got.json, want, err)
		}
	}
}

func TestJSONCacheSizeIsBounded(t *testing.T) {
	var cache jsonCache[int, int]
	item := strings.Repeat("x", maxJSONCacheBytes/10)
	for i := range 100 {
		if _, err := cache.get(i, 0, 0, func() (any, int64) { return item, 1 }); err != nil {
			t.Fatal(err)
		}
		sum := 0
		for _, entry := range cache.entries {
			sum += len(entry.item.json)
		}
		if sum != cache.bytes || sum > maxJSONCacheBytes || sum == 0 {
			t.Fatalf("after %d items: %d bytes cached, %d counted, want equal and 1 to %d",
				i+1, sum, cache.bytes, maxJSONCacheBytes)
		}
	}
	if _, err := cache.get(99, 1, 0, func() (any, int64) { return "y", 1 }); err != nil {
		t.Fatal(err)
	}
	if n := len(cache.entries); n == 0 || cache.entries[99].item.json[1] != 'y' {
		t.Fatalf("the cache has %d items but not the newest", n)
	}
}

// A preencodedListPage must encode to the same bytes as an pageWithETag with the same items.
func TestEncodedPageMatchesListPage(t *testing.T) {
	var cache jsonCache[uint64, int]
	page := preencodedListPage{nextCursor: encodeNumericCursor(cursorRuns, 7), index: 12}
	want := pageWithETag[api.Run]{NextCursor: encodeNumericCursor(cursorRuns, 7), Index: 12}
	for i := range 3 {
		r := &model.Run{Num: uint64(i), ID: "<j>_1", Job: "<j>", Note: "a&b"}
		item, err := cache.get(r.Num, 0, 0, func() (any, int64) { return summary.RunOf(r), 1 })
		if err != nil {
			t.Fatal(err)
		}
		page.items, want.Items = append(page.items, item), append(want.Items, summary.RunOf(r))
		got, tag, err := page.encodeWithETag()
		if err != nil {
			t.Fatal(err)
		}
		if wanted, _, err := want.encodeWithETag(); err != nil || string(got) != string(wanted) {
			t.Errorf("page = %s, want %s (error %v)", got, wanted, err)
		}
		page.index++
		if _, again, _ := page.encodeWithETag(); again != tag {
			t.Errorf("ETag changed from %s to %s when only the index grew", tag, again)
		}
		page.index--
		page.nextCursor += "x"
		if _, other, _ := page.encodeWithETag(); other == tag {
			t.Error("the ETag did not change with the cursor")
		}
		page.nextCursor = want.NextCursor
	}
}
