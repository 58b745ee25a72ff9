package notify

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
	"github.com/syscollective/saltpeter/sinks"
)

// webhookRig is a change feed whose Reader delivers to a webhook.
type webhookRig struct {
	mu       sync.Mutex
	events   []sinks.Record
	moved    chan struct{}
	cursor   model.FeedReader
	accepted []string // each message's jobs, after + for a failure and - for a recovery
}

// startWebhookRig starts the Reader. respond gets the request's context and the message's jobs, and returns the status.
func startWebhookRig(t *testing.T, respond func(ctx context.Context, jobs string) int) *webhookRig {
	r := &webhookRig{moved: make(chan struct{}), cursor: model.FeedReader{Name: "notify:ops", Next: 1}}
	server := httptest.NewTestServer(t, http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		var m Message
		_ = json.NewDecoder(req.Body).Decode(&m)
		jobs := ""
		for _, c := range m.Changes {
			jobs += map[bool]string{false: "+", true: "-"}[c.Resolved] + c.Job
		}
		status := respond(req.Context(), jobs)
		w.WriteHeader(status)
		if status == http.StatusOK {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.accepted = append(r.accepted, jobs)
		}
	}))
	channel := &Channel{Name: "ops", Composer: newTestComposer("x"), Concurrent: true, Sender: &Webhook{
		Client: server.Client(), Address: func() (string, error) { return server.URL, nil },
		Authorize: func(*http.Request) error { return nil },
	}}
	reader := sinks.Reader{
		Name: "notify:ops", Feed: r, Cursors: r, Destination: channel, MinInterval: MinInterval,
		Log: slog.New(slog.DiscardHandler),
	}

	var running sync.WaitGroup
	running.Go(func() {
		_ = reader.Run(t.Context())
		channel.Wait()
	})
	t.Cleanup(running.Wait)
	return r
}

// add adds events such as "+backup" at once, and then lets time pass.
func (r *webhookRig) add(pause time.Duration, changes ...string) {
	r.mu.Lock()
	for _, change := range changes {
		e := alertEvent(uint64(len(r.events)+1), model.AlertFailed, change[0] == '-')
		e.Job = change[1:]
		r.events = append(r.events, e)
	}
	close(r.moved)
	r.moved = make(chan struct{})
	r.mu.Unlock()
	time.Sleep(pause)
}

// assert checks the accepted messages, and the event at which the next leader would resume.
func (r *webhookRig) assert(t *testing.T, accepted string, next uint64, hasProblem bool) {
	t.Helper()
	cursor := r.Load("")
	r.mu.Lock()
	defer r.mu.Unlock()
	got := strings.Join(r.accepted, " ")
	if got != accepted || cursor.Next != next || (cursor.StallReason != "") != hasProblem {
		t.Errorf("accepted %q, cursor %+v, want %q, event %d, problem: %t", got, cursor, accepted, next, hasProblem)
	}
}

func (r *webhookRig) Records(from uint64, yield func(sinks.Record) bool) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range r.events[from-1:] {
		if !yield(e) {
			break
		}
	}
	return nil
}

func (r *webhookRig) Changed() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.moved
}

func (*webhookRig) NextEventSeq() uint64 { return 1 }

func (r *webhookRig) Load(string) model.FeedReader {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.cursor
}

func (r *webhookRig) Save(_ context.Context, cursor model.FeedReader) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cursor = cursor
	return nil
}

func TestSlowMessageHoldsUpOnlyItsOwnJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startWebhookRig(t, func(ctx context.Context, jobs string) int {
			if jobs == "+slow" {
				sleep.For(ctx, 100*time.Second)
			}
			return http.StatusOK
		})

		r.add(2*time.Second, "+slow")
		r.add(20*time.Second, "-slow", "+other")
		r.assert(t, "+other", 1, false)

		time.Sleep(5 * time.Minute)
		r.assert(t, "+other +slow -slow", 4, false)
	})
}

func TestFailingMessageHoldsUpOnlyItsOwnJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		end := time.Now().Add(5 * time.Minute)
		r := startWebhookRig(t, func(_ context.Context, jobs string) int {
			if strings.Contains(jobs, "+odd") && time.Now().Before(end) {
				return http.StatusBadGateway
			}
			return http.StatusOK
		})

		r.add(30*time.Second, "+odd", "+a", "+b")
		r.add(20*time.Second, "-odd", "+c")
		r.assert(t, "+a +b +c", 1, true)

		time.Sleep(10 * time.Minute)
		r.assert(t, "+a +b +c +odd -odd", 6, false)
	})
}

func TestRateLimitHoldsUpAllMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		end := time.Now().Add(5 * time.Minute)
		r := startWebhookRig(t, func(context.Context, string) int {
			if time.Now().Before(end) {
				return http.StatusTooManyRequests
			}
			return http.StatusOK
		})

		for _, change := range []string{"+a", "+b", "+c"} {
			r.add(time.Minute, change)
		}
		r.assert(t, "", 1, true)

		time.Sleep(10 * time.Minute)
		r.assert(t, "+a +b+c", 4, false)
	})
}

func TestOutageLosesNothingAndKeepsOrderOfEachJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		end := time.Now().Add(time.Hour)
		r := startWebhookRig(t, func(context.Context, string) int {
			if time.Now().Before(end) {
				return http.StatusServiceUnavailable
			}
			return http.StatusOK
		})

		for i := range 20 {
			r.add(time.Minute, fmt.Sprintf("+job%02d", i))
			r.add(time.Minute, fmt.Sprintf("-job%02d", i))
		}
		time.Sleep(time.Hour)

		r.mu.Lock()
		defer r.mu.Unlock()
		got := strings.Join(r.accepted, " ")
		for i := range 20 {
			job := fmt.Sprintf("job%02d", i)
			if strings.Count(got, job) != 2 || strings.Index(got, "+"+job) > strings.Index(got, "-"+job) {
				t.Errorf("accepted %q, want the failure of %s and then its recovery", got, job)
			}
		}
	})
}

func TestHangingReceiverIsProblemUntilItAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startWebhookRig(t, func(ctx context.Context, _ string) int {
			sleep.For(ctx, 90*time.Second)
			return http.StatusOK
		})

		r.add(time.Minute, "+backup")
		whileHanging := r.Load("").StallReason
		time.Sleep(5 * time.Minute)

		if afterward := r.Load("").StallReason; whileHanging == "" || afterward != "" {
			t.Errorf("problem = %q, then %q, want one that ends", whileHanging, afterward)
		}
	})
}
