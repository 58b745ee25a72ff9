package client_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/model"
)

// When a stream ends, the client resumes after the last event, and missing events are reported as a gap.
func TestEventsResumesAndReportsGap(t *testing.T) {
	runWithFakeNetwork(t, newNodeWithRun, func(t *testing.T, _ *fakeNetwork, n *apitest.Node, c *client.Client) {
		claimed := func(id string) model.Event { return model.Event{Type: model.EventRunClaimed, Run: id} }
		n.AddEvents(claimed("a"), claimed("b"))
		time.AfterFunc(time.Minute, func() { n.AddEvents(claimed("c")) })
		time.AfterFunc(2*time.Minute, func() { // the node ends the stream
			n.BeginEpoch()
			n.AddEvents(claimed("d"))
		})
		stopErr := errors.New("enough")
		var got []string
		err := c.Events(t.Context(), client.EventOptions{AfterID: "1-1", Follow: true},
			func(e client.StreamEvent) error {
				if e.Gap != nil {
					got = append(got, "gap")
					return nil
				}
				got = append(got, e.Event.Run)
				if e.Event.Run == "d" {
					return stopErr
				}
				return nil
			})
		if want := []string{"b", "c", "gap", "d"}; !errors.Is(err, stopErr) || !slices.Equal(got, want) {
			t.Errorf("events = %v, error %v, want %v", got, err, want)
		}
	})
}

// A client that follows only new events, and is cut off before the first one, resumes from where it started.
func TestEventsResumesBeforeFirstEvent(t *testing.T) {
	runWithFakeNetwork(t, newNodeWithRun, func(t *testing.T, fakeNet *fakeNetwork, n *apitest.Node, c *client.Client) {
		n.AddEvents(model.Event{Type: model.EventRunClaimed, Run: "old"})
		time.AfterFunc(time.Second, func() {
			fakeNet.disconnect("a:1")
			n.AddEvents(model.Event{Type: model.EventRunClaimed, Run: "missed"})
		})
		stopErr := errors.New("enough")
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		var got string
		err := c.Events(ctx, client.EventOptions{Follow: true}, func(e client.StreamEvent) error {
			got = e.Event.Run
			return stopErr
		})
		if !errors.Is(err, stopErr) || got != "missed" {
			t.Errorf("first event is for run %q, error %v, want the missed event", got, err)
		}
	})
}

func TestEventsReturnsAtEndOfFeedUnlessFollowing(t *testing.T) {
	runWithFakeNetwork(t, newNodeWithRun, func(t *testing.T, _ *fakeNetwork, n *apitest.Node, c *client.Client) {
		n.AddEvents(model.Event{Type: model.EventRunClaimed, Run: "a"},
			model.Event{Type: model.EventSkipped, Job: "j"})
		seen := 0
		err := c.Events(t.Context(), client.EventOptions{AfterID: "0", Topics: []string{"skips"}},
			func(e client.StreamEvent) error {
				seen++
				if e.Event.Job != "j" {
					t.Errorf("event = %+v, want job j", e.Event)
				}
				return nil
			})
		if err != nil || seen != 1 {
			t.Errorf("got %d events, error %v, want 1 event", seen, err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err = c.Events(ctx, client.EventOptions{Follow: true}, func(client.StreamEvent) error {
			return errors.New("there is nothing new")
		})
		if model.CodeOf(err) != model.CodeTimeout {
			t.Errorf("following an idle feed: error = %v, want CodeTimeout", err)
		}
	})
}

// If no node responds, Events fails after seconds, or after minutes when following. The OnRetry callback receives the
// errors in the meantime.
func TestEventsTimesOutWithoutNode(t *testing.T) {
	runWithFakeNetwork(t, newNodeWithRun, func(t *testing.T, fakeNet *fakeNetwork, _ *apitest.Node, c *client.Client) {
		fakeNet.frozen["a:1"], fakeNet.frozen["b:1"] = true, true
		for _, follow := range []bool{false, true} {
			start, errorCount := time.Now(), 0
			err := c.Events(t.Context(), client.EventOptions{
				AfterID: "0", Follow: follow, OnRetry: func(error) { errorCount++ },
			}, func(client.StreamEvent) error { return nil })
			elapsed, maxElapsed := time.Since(start), time.Minute
			if follow {
				maxElapsed = 3 * time.Minute
			}
			if model.CodeOf(err) != model.CodeUnavailable || elapsed > maxElapsed ||
				(follow && (errorCount == 0 || elapsed < 2*time.Minute)) {
				t.Errorf("follow %v: error %v after %v, %d errors reported, want CodeUnavailable on time",
					follow, err, elapsed, errorCount)
			}
		}
	})
}
