package delivery

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/output"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/await"
	_ "github.com/syscollective/saltpeter/internal/test/cleanenv"
)

// pollingFeed is a feed that signals a change every few milliseconds, so that its readers poll it.
type pollingFeed struct{ output.Feed }

func (pollingFeed) Changed() <-chan struct{} {
	moved := make(chan struct{})
	time.AfterFunc(5*time.Millisecond, func() { close(moved) })
	return moved
}

// proposalQueue passes the leader's proposals to the test's goroutine, which owns the state machine and applies them.
type proposalQueue chan fsm.Command

func (q proposalQueue) Propose(ctx context.Context, _ cluster.Priority, c fsm.Command) (any, error) {
	select {
	case q <- c:
		return fsm.Done{}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// newFakeSearchServer starts a search server that accepts every document. It returns the server's URL and a channel
// that receives each document's run ID.
func newFakeSearchServer(t *testing.T) (address string, runs <-chan string) {
	got := make(chan string, 16)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil || r.Method != http.MethodPost {
			_, _ = io.WriteString(w, "{}")
			return
		}
		var items []string
		for i, line := range strings.Split(strings.TrimSpace(string(body)), "\n") {
			if i%2 == 0 {
				items = append(items, `{"create":{"status":201}}`)
				continue
			}
			var doc struct {
				Run string `json:"job_instance"`
			}
			if err := json.Unmarshal([]byte(line), &doc); err == nil {
				got <- doc.Run
			}
		}
		_, _ = io.WriteString(w, `{"items":[`+strings.Join(items, ",")+`]}`)
	}))
	t.Cleanup(s.Close)
	return s.URL, got
}

// After the settings change, new events go to the newly configured destination.
func TestLeadFollowsDestinationChanges(t *testing.T) {
	store := apptest.NewStore(t, nil)
	job := apptest.NewJob("j")
	job.AllowOverlap = true
	enc, err := job.Encode()
	if err != nil {
		t.Fatal(err)
	}
	store.MustApply(&fsm.PutDefinitions{Encoded: [][]byte{enc}})
	setServer := func(id, server string) {
		s := model.DefaultSettings()
		s.Opensearch = server
		b, err := json.Marshal(s)
		if err != nil {
			t.Fatal(err)
		}
		store.MustApply(&fsm.ApplyConfig{
			ID: id, Last: true, Settings: b, Jobs: []model.JobDigest{{Name: "j", Digest: model.DigestOf(enc)}},
		})
	}
	startRun := func(key string) string {
		return store.MustApply(
			&fsm.StartRun{Request: model.StartRequest{Job: "j", IdempotencyKey: key}}).(fsm.RunStarted).RunID
	}
	proposed := make(proposalQueue)
	w := &EventForwarder{
		ClusterID: "c",
		State:     store.Store,
		Feed:      pollingFeed{output.NewFeed(store.Store, commit.NewStateChangeNotifier())},
		Log:       slog.New(slog.DiscardHandler),
		Outputs:   output.NewStore(store.Store, nil, commit.NewStateChangeNotifier()),
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- w.Lead(ctx, proposed) }()
	defer func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}()
	first, firstRuns := newFakeSearchServer(t)
	second, secondRuns := newFakeSearchServer(t)
	timeout := time.After(await.Limit)
	// next returns the run ID of the next document, and whether the second server received it.
	next := func() (run string, fromSecond bool) {
		for {
			select {
			case c := <-proposed:
				store.MustApply(c)
			case run = <-firstRuns:
				return run, false
			case run = <-secondRuns:
				return run, true
			case <-timeout:
				t.Fatal("timed out waiting for a document")
			}
		}
	}
	setServer("0", "")
	startRun("before")
	setServer("1", first)
	firstRun := startRun("one")
	if run, fromSecond := next(); run != firstRun || fromSecond {
		t.Fatalf("the first document is for run %s, want %s on the first server", run, firstRun)
	}
	setServer("2", second)
	// The first reader stops within settingsPollInterval.
	for n, fromSecond := 0, false; !fromSecond; n++ {
		want, run := startRun(strconv.Itoa(n)), ""
		// A new reader may deliver events that the previous reader already delivered.
		for run != want {
			run, fromSecond = next()
		}
	}
	setServer("3", "")
	if w.destinationOfFeedReader(model.ReaderOpensearch) != nil || len(store.View().FeedReaders()) != 0 {
		t.Errorf("readers without a server = %v, want none and no destination", store.View().FeedReaders())
	}
}

// A configured channel is notified once for each change, even across leader changes.
func TestLeadNotifiesChannelOnce(t *testing.T) {
	store := apptest.NewStore(t, nil)
	got := make(chan string, 16)
	s := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var message struct{ Title string }
		if err := json.NewDecoder(r.Body).Decode(&message); err != nil {
			t.Error(err)
		}
		got <- message.Title
	}))
	t.Cleanup(s.Close)
	job := apptest.NewJob("j")
	job.Notify = []string{"ops"}
	settings := activateJobWithWebhook(t, store, job, s.URL)
	run := store.MustApply(&fsm.StartRun{Request: model.StartRequest{Job: "j", IdempotencyKey: "k"}}).(fsm.RunStarted)
	store.MustApply(&fsm.EndRun{Run: run.Run, State: model.RunLaunchFailed, Text: "Salt is away"})

	proposed := make(proposalQueue)
	w := newPollingForwarder(store)
	// The second leader must not repeat the first notification.
	for _, want := range []string{"j failed", "j: the job was removed"} {
		store.MustApply(&fsm.ReportProblems{Jobs: []fsm.JobReport{{Job: "j"}}})
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- w.Lead(ctx, proposed) }()
		if title := <-got; title != want {
			t.Errorf("title = %q, want %q", title, want)
		}
		store.MustApply(<-proposed) // apply the cursor update
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
		store.MustApply(&fsm.ApplyConfig{ID: "2", Last: true, Settings: settings})
	}
	if err := w.sendTestMessage(t.Context(), "ops"); err != nil || <-got != "Test of ops from node n" {
		t.Errorf("the test message failed or has the wrong title: error = %v", err)
	}
	if err := w.sendTestMessage(t.Context(), "other"); err == nil {
		t.Error("a test message to an unknown channel succeeded")
	}
}

func TestNotificationsOmitIgnoredMachines(t *testing.T) {
	for tolerance, want := range map[model.Share]int{0: 2, model.FullShare: 1} {
		store := apptest.NewStore(t, nil)
		job := apptest.NewJob("j")
		job.MaxUnreachable = tolerance
		store.Activate(job)
		store.MustApply(&fsm.StartRun{Request: model.StartRequest{Job: "j", IdempotencyKey: "k"}})
		store.MustApply(&fsm.SetTargets{Run: 1, ListID: "1", Last: true, Machines: []string{"a", "b"}})
		store.MustApply(&fsm.EndTargets{Run: 1, Ends: []model.TargetEnd{
			{Target: 0, From: model.Waiting, State: model.Unreachable},
			{Target: 1, From: model.Waiting, State: model.NotStarted},
		}})
		got := runHistoryForNotifications{store.Store}.FailedTargets(1, 10)
		if len(got) != want || got[want-1].Machine != "b" {
			t.Errorf("unreachable: %v: failures = %+v, want %d, ending with b", tolerance, got, want)
		}
	}
}

// startJobWithOneRetry returns a store in which run 1 has been created, but has no machines yet.
func startJobWithOneRetry(t *testing.T) *apptest.Store {
	t.Helper()
	store := apptest.NewStore(t, nil)
	job := apptest.NewJob("j")
	job.Retry = model.Retry{Times: 1}
	store.Activate(job)
	store.MustApply(&fsm.StartRun{Request: model.StartRequest{Job: "j", IdempotencyKey: "k"}})
	return store
}

func TestNotificationsNameMachinesThatWereNotRetried(t *testing.T) {
	store := startJobWithOneRetry(t)
	store.MustApply(&fsm.SetTargets{Run: 1, ListID: "1", Last: true, Machines: []string{"retried", "killed"}})
	store.MustApply(&fsm.Kill{Run: 1, Machines: []string{"killed"}})
	notStarted := []model.TargetEnd{{Target: 0, From: model.Waiting, State: model.NotStarted}}
	store.MustApply(&fsm.EndTargets{Run: 1, Ends: notStarted})
	store.MustApply(&fsm.RetryRuns{Runs: []uint64{1}})
	store.MustApply(&fsm.SetTargets{Run: 2, ListID: "2", Last: true, Machines: []string{"retried"}})
	store.MustApply(&fsm.EndTargets{Run: 2, Ends: notStarted})

	for limit, want := range map[int]string{1: "retried in run 2", 10: "retried in run 2, killed in run 1"} {
		var got []string
		for _, target := range (runHistoryForNotifications{store.Store}).FailedTargets(2, limit) {
			got = append(got, target.Machine+" in run "+strconv.FormatUint(target.Ref.Run, 10))
		}
		if strings.Join(got, ", ") != want {
			t.Errorf("limit %d: failures = %q, want %q", limit, got, want)
		}
	}
}

func TestNotificationsNameMachinesOfKilledRetry(t *testing.T) {
	store := startJobWithOneRetry(t)
	store.MustApply(&fsm.SetTargets{Run: 1, ListID: "1", Last: true, Machines: []string{"a"}})
	notStarted := []model.TargetEnd{{Target: 0, From: model.Waiting, State: model.NotStarted}}
	store.MustApply(&fsm.EndTargets{Run: 1, Ends: notStarted})
	store.MustApply(&fsm.RetryRuns{Runs: []uint64{1}})
	store.MustApply(&fsm.SetTargets{Run: 2, ListID: "2", Last: true, Machines: []string{"a"}})
	store.MustApply(&fsm.Kill{Run: 2})

	if got := (runHistoryForNotifications{store.Store}).FailedTargets(2, 10); len(got) != 1 || got[0].Machine != "a" {
		t.Errorf("failures = %+v, want only machine a", got)
	}
}

// An alert can outlive its run. Its event must not carry a time in Code, which is shown as the number of failures.
func TestRepeatedFailureAlertWithoutRunHasNoCount(t *testing.T) {
	store := apptest.NewStore(t, nil)
	alert := &model.JobAlert{
		Job:  "j",
		Kind: model.AlertFailed, Run: "j_1", Millis: 1_795_392_000_000,
	}
	if got := newAlertRaisedEvent(store.View(), alert).Code; got != 0 {
		t.Errorf("Code = %d, want 0", got)
	}
}
