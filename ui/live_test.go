package ui

import (
	"bytes"
	"context"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

// addRunWithOutputSize adds a finished run on the machine "m", which has printed size bytes.
func (f *fakeFleet) addRunWithOutputSize(size int) *model.Run {
	f.AddJob("j", nil)
	run := f.AddRun("j", f.Now(), "m")
	f.AppendOutput(run.Num, 0, bytes.Repeat([]byte("x"), size))
	f.FinishTarget(run.Num, 0, model.OK, 0)
	return run
}

// flushHookRecorder is a response recorder that calls onFlush whenever the handler flushes.
type flushHookRecorder struct {
	*httptest.ResponseRecorder
	onFlush func()
}

func (r flushHookRecorder) Flush() { r.onFlush() }

func TestLiveStreamWithUnsentOutputEndsWhenTokenIsRevoked(t *testing.T) {
	synctest.Test(t, testLiveStreamWithUnsentOutputEndsWhenTokenIsRevoked)
}

func testLiveStreamWithUnsentOutputEndsWhenTokenIsRevoked(t *testing.T) {
	f := &fakeFleet{Node: apitest.New()}
	run := f.addRunWithOutputSize(3*maxOutputChunk - 1)
	authorization := f.createToken(t, model.RoleViewer)
	hash := model.DigestOf([]byte(strings.TrimPrefix(authorization, "Bearer ")))

	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	query := url.Values{"out": {"1\n" + run.ID + "\nm\n0\n"}}
	r := httptest.NewRequestWithContext(ctx, http.MethodGet, "/ui/live?"+query.Encode(), nil)
	r.Header.Set("Authorization", authorization)
	revoke := sync.OnceFunc(func() { must(f.RevokeToken(ctx, model.Actor{}, hash)) })
	w := flushHookRecorder{httptest.NewRecorder(), revoke}
	newHandler(t, f).ServeHTTP(w, r)

	if chunks := strings.Count(w.Body.String(), "event: piece"); chunks != 1 || ctx.Err() != nil {
		t.Errorf("got %d chunks and context error %v, want the stream to end after one chunk", chunks, ctx.Err())
	}
}

func TestLiveStreamExpectsNothingAfterFullLastChunk(t *testing.T) {
	f := &fakeFleet{Node: apitest.New()}
	run := f.addRunWithOutputSize(maxOutputChunk)
	out := &streamedMachineOutput{stored: must(f.Output(t.Context(), model.TargetRef{Run: run.Num}))}
	if ok := new(liveStream).bufferOutputChunk(out); !ok || !out.done || out.hasMore {
		t.Errorf("ok = %t, done = %t, hasMore = %t; want true, true, false", ok, out.done, out.hasMore)
	}
}
