package ui

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// endlessFleet has outputs without an end, which take a millisecond for each read.
type endlessFleet struct {
	*fakeFleet
}

func (f *endlessFleet) Output(ctx context.Context, ref model.TargetRef) (summary.Output, error) {
	output, err := f.fakeFleet.Output(ctx, ref)
	return endlessOutput{output}, err
}

type endlessOutput struct {
	summary.Output
}

func (endlessOutput) Size() int64 { return 1 << 50 }

func (endlessOutput) ReadAt(p []byte, _ int64) (int, error) {
	time.Sleep(time.Millisecond)
	return len(p), nil
}

func TestSearchesOnRunPageAreLimitedAndEndWithRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &endlessFleet{fakeFleet: newSampleFleet()}
		s := must(server.New(server.Config{Node: f, Now: f.now, Pages: Pages(nil)}))
		h := s.Handler(server.OriginNetwork)
		ctx, leave := context.WithCancel(t.Context())
		time.AfterFunc(3*time.Second, leave)
		start := time.Now()

		var refused atomic.Int64
		var wg sync.WaitGroup
		for line := range 20 {
			wg.Go(func() {
				path := "/ui/runs/" + failedRunID + "?find=needle&line=" + strconv.Itoa(line)
				w := httptest.NewRecorder()
				h.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodGet, path, nil))
				if w.Code == http.StatusTooManyRequests {
					refused.Add(1)
				}
			})
		}
		wg.Wait()

		if took := time.Since(start); refused.Load() != 16 || took > 3100*time.Millisecond {
			t.Errorf("%d searches were refused, and the last ended after %s; want 16 and 3s", refused.Load(), took)
		}
	})
}
