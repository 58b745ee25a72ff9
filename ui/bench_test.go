package ui

import (
	"net/http/httptest"
	"testing"
	"time"
)

// BenchmarkPage measures the uncached rendering of each page with 1,500 jobs.
func BenchmarkPage(b *testing.B) {
	f := newLargeFleet()
	for _, path := range allPages {
		b.Run(path, func(b *testing.B) {
			for b.Loop() {
				w := httptest.NewRecorder()
				r := httptest.NewRequest("GET", path, nil)
				r.Header.Set("Accept-Encoding", "gzip")
				newHandler(b, f).ServeHTTP(w, r)
			}
			b.ReportMetric(float64(b.Elapsed())/float64(b.N)/float64(time.Millisecond), "ms/page")
		})
	}
}
