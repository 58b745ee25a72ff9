package server

import (
	"fmt"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// BenchmarkJobPage encodes a page of 50 jobs like listJobs does, without HTTP.
func BenchmarkJobPage(b *testing.B) {
	jobs := make([]model.JobStatus, 50)
	for i := range jobs {
		jobs[i].Job = &model.Job{
			Name: fmt.Sprintf("job%02d", i), Group: "main", Command: "true", Targets: []string{"*"}, TargetType: "glob",
			Schedule: model.Schedule{
				Sec:      "0",
				Min:      fmt.Sprint(i),
				Hour:     "*/2",
				Dom:      "*",
				Mon:      "*",
				Dow:      "mon-fri",
				Year:     "*",
				Timezone: "Europe/Bucharest",
			},
		}
		jobs[i].LastRun = &model.Run{
			ID: "job_1", Job: jobs[i].Job.Name, State: model.RunOK, Counts: model.Counts{model.OK: 3},
		}
	}
	now := time.Date(2026, 11, 23, 7, 5, 0, 0, time.UTC)
	var s roleBackend
	encodePage := func(b *testing.B, now time.Time) {
		page := preencodedListPage{}
		summarizer := newSummarizerAt(now)
		for i := range jobs {
			item, err := s.encodeJob(summarizer, &jobs[i], api.TimeOf(now))
			if err != nil {
				b.Fatal(err)
			}
			page.items = append(page.items, item)
		}
		if _, _, err := page.encodeWithETag(); err != nil {
			b.Fatal(err)
		}
	}
	b.Run("as before", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			encodePage(b, now)
		}
	})
	b.Run("all changed", func(b *testing.B) { // every item misses the cache
		b.ReportAllocs()
		for b.Loop() {
			for i := range jobs {
				jobs[i].Skipped++
			}
			encodePage(b, now)
		}
	})
}
