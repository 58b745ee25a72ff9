package notify

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/sinks"
)

const (
	beatTimeout = 10 * time.Second
	beatFirst   = 5 * time.Second // pause after a failure, which doubles
	beatMost    = 5 * time.Minute
	beatGiveUp  = time.Hour
	beatsAtOnce = 64
)

// Heartbeats is a sinks.Destination that calls a job's address after each success. One that hangs keeps the others for beatTimeout at most.
type Heartbeats struct {
	Client *http.Client
	// Address gives that of a job; empty if it has none.
	Address func(job string) string
	// OK reports whether a job is ok by a run, after a late result.
	OK func(run string) bool

	// Failing tells why the address of a job takes no calls: to begin with, what the last leader knew.
	Failing saltpeter.JobProblems

	waiting map[string]*beat  // by job
	called  map[string]string // addresses, by job
}

// beat is a call that is to be made.
type beat struct {
	seq   uint64 // of its event
	since time.Time
	next  time.Time
	pause time.Duration
	err   error // of the last try
}

// Wants implements sinks.Destination: the end of a run by which its job is ok, or a late result that may have made it so.
func (h *Heartbeats) Wants(e *saltpeter.Event) bool {
	ok := e.Success == "yes" || e.Success == "" && e.State == saltpeter.RunOK.String()
	ended := e.Type == saltpeter.EventRunFinished && ok || e.Type == saltpeter.EventMachineResult && e.Again
	return ended && h.Address(e.Job) != ""
}

// Bring implements sinks.Destination. Of a job's successes the newest counts.
func (h *Heartbeats) Bring(ctx context.Context, events []sinks.Record, tell sinks.StatusReporter) error {
	if h.waiting == nil {
		h.waiting, h.called = map[string]*beat{}, map[string]string{}
	}
	for i := range events {
		e := &events[i].Event
		if e.Type == saltpeter.EventRunFinished || h.OK(e.Run) {
			b := &beat{seq: e.Seq, since: time.Now(), pause: beatFirst}
			if was := h.waiting[e.Job]; was != nil { // it has failed since then
				b.since = was.since
			}
			h.waiting[e.Job] = b
		}
	}
	h.Keep(ctx, tell)
	return ctx.Err()
}

// Keep implements sinks.BackgroundWorker: it makes the calls whose time has come.
func (h *Heartbeats) Keep(ctx context.Context, tell sinks.StatusReporter) (kept sinks.Kept) {
	var group errgroup.Group
	group.SetLimit(beatsAtOnce)
	now := time.Now()
	for job, b := range h.waiting {
		if address := h.Address(job); address != "" && !b.next.After(now) {
			h.called[job] = address
			group.Go(func() error {
				b.err = h.call(ctx, address)
				return nil
			})
		}
	}
	_ = group.Wait() // each call keeps its own error
	for job, b := range h.waiting {
		switch {
		case b.next.After(now):
		case b.err == nil:
			delete(h.waiting, job)
			delete(h.Failing, job)
			continue
		case time.Since(b.since) >= beatGiveUp:
			tell.Refused(b.seq, fmt.Sprintf("%s: %v", job, b.err))
			delete(h.waiting, job)
			continue
		default:
			b.next, b.pause = time.Now().Add(b.pause), min(2*b.pause, beatMost)
			h.Failing[job] = b.err.Error()
		}
		if kept.Oldest == 0 || b.seq < kept.Oldest {
			kept.Oldest = b.seq
		}
	}
	for job := range h.Failing {
		if address, called := h.Address(job), h.called[job]; address == "" || called != "" && address != called { // somebody has changed it
			delete(h.Failing, job)
		}
	}
	if kept.Problem = h.Failing.String(); len(h.waiting) > 0 {
		kept.Again = beatFirst
	}
	return kept
}

func (h *Heartbeats) call(ctx context.Context, address string) error {
	ctx, cancel := context.WithTimeout(ctx, beatTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return errAddress
	}
	return exchange(h.Client, req)
}
