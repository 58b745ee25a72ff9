package rig

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/test/await"
)

// MaintenanceWindow records when the test's simulated user started and ended a maintenance window. The exact times are
// unknown, because each of the two requests took effect somewhere between being sent and being acknowledged.
type MaintenanceWindow struct {
	scope, name           string
	startSent, startAcked time.Time
	endSent, endAcked     time.Time // zero if the window was not ended
	startUnconfirmed      bool
}

// mayBeActiveAt reports whether the window may have been active at the given time.
func (w *MaintenanceWindow) mayBeActiveAt(at time.Time) bool {
	mayNotHaveEnded := w.endAcked.IsZero() || at.Before(w.endAcked)
	return !at.Before(w.startSent) && mayNotHaveEnded
}

// mustBeActiveAt reports whether the window was certainly active at the given time.
func (w *MaintenanceWindow) mustBeActiveAt(at time.Time) bool {
	hasStarted := !w.startUnconfirmed && !at.Before(w.startAcked)
	hasNotEnded := w.endSent.IsZero() || at.Before(w.endSent)
	return hasStarted && hasNotEnded
}

// History records the harness's requests, their responses and the injected faults. The checker verifies that the
// replicated state agrees with it.
type History struct {
	mu            sync.Mutex
	JobsActiveAt  time.Time // time by which all jobs were active
	windows       []*MaintenanceWindow
	StartedRuns   map[string]string // IDs of acknowledged manual runs, by idempotency key
	rejectedKeys  map[string]bool   // idempotency keys of rejected manual runs
	killedRuns    map[string]bool   // IDs of runs for which a kill request was sent
	nodeOutages   []outage
	minionOutages map[string][]outage // by machine
	staleReads    []staleRead
	freshReads    int // number of successful reads of an acknowledged run
	clockSkews    []clockSkew
	epochs        []*Epoch

	removals  []*removal
	lostFiles []*lostFile

	plannedStarts []*plannedStart

	startedAt map[string]time.Time // time of the acknowledgment, by idempotency key
}

// outage is a period during which a node or a minion was down.
type outage struct{ from, to time.Time }

// staleRead records that a node did not know a run, although the run's start had already been acknowledged.
type staleRead struct {
	at        time.Time
	run, node string
}

// NewHistory returns an empty History.
func NewHistory() *History {
	return &History{
		StartedRuns:   map[string]string{},
		rejectedKeys:  map[string]bool{},
		killedRuns:    map[string]bool{},
		minionOutages: map[string][]outage{},
		startedAt:     map[string]time.Time{},
	}
}

// RecordNodeOutage records a period during which a node was not working.
func (h *History) RecordNodeOutage(from, to time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.nodeOutages = append(h.nodeOutages, outage{from, to})
}

// RecordMinionOutage records a period during which a machine's minion was down. The period must begin before the minion
// was stopped, and last until it was restarted.
func (h *History) RecordMinionOutage(machine string, from, to time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.minionOutages[machine] = append(h.minionOutages[machine], outage{from, to})
}

// Operator simulates a user who works with the cluster while faults are injected. It records its requests in the
// History.
type Operator struct {
	Cluster  *Cluster
	History  *History
	keyCount int // number of idempotency keys generated so far
	// KeyPrefix is the prefix of the operator's idempotency keys and token names.
	KeyPrefix string

	// NoMaintenance prevents RunActions from starting maintenance windows.
	NoMaintenance bool

	actionMu sync.Mutex // held during each action of RunActions
}

// StartManualRun starts a run of the job, on the given machines if there are any, and reads it back from one of the
// nodes. It returns the run's ID, or "" if the request was rejected.
func (o *Operator) StartManualRun(ctx context.Context, job string, machines ...string) (string, error) {
	body := map[string]any{"note": "by hand"}
	if len(machines) > 0 {
		body["machines"] = machines
	}
	return o.startRun(ctx, "/jobs/"+job+"/runs", body)
}

// RunExecJob starts an ad hoc command, as "spctl exec" does. The command and its machines come from Cluster.ExecJob,
// which is not a job in the cluster's configuration.
func (o *Operator) RunExecJob(ctx context.Context) error {
	job := o.Cluster.ExecJob
	_, err := o.startRun(ctx, "/exec", map[string]any{
		"command":     job.command(o.Cluster, fmt.Sprintf("%g", job.Seconds)),
		"targets":     strings.Split(job.Targets, ","),
		"target_type": "list",
	})
	return err
}

// readBack asks one of the nodes for a run whose start has already been acknowledged. It records a "not found" response
// as a stale read. It is not an error if the node does not respond.
func (o *Operator) readBack(ctx context.Context, id string) {
	n := o.Cluster.Nodes[int(o.Cluster.nextNode.Add(1))%len(o.Cluster.Nodes)]
	if !n.Alive() {
		return
	}
	requestedAt := time.Now()
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	_, err := n.request(ctx, http.MethodGet, "/runs/"+url.PathEscape(id), nil, nil)
	o.History.mu.Lock()
	defer o.History.mu.Unlock()
	var statusErr *statusError
	switch {
	case err == nil:
		o.History.freshReads++
	case errors.As(err, &statusErr) && statusErr.code == http.StatusNotFound:
		o.History.staleReads = append(o.History.staleReads, staleRead{requestedAt, id, n.Name})
	}
}

// startRun requests a manual run and reads it back from one of the nodes.
func (o *Operator) startRun(ctx context.Context, path string, body map[string]any) (string, error) {
	id, err := o.requestRun(ctx, path, body)
	if id != "" {
		o.readBack(ctx, id)
	}
	return id, err
}

// requestRun requests a manual run with a new idempotency key, and records the response in the history. It returns ""
// and no error if the request was rejected.
func (o *Operator) requestRun(ctx context.Context, path string, body map[string]any) (string, error) {
	o.keyCount++
	key := fmt.Sprintf("%s-%d", o.KeyPrefix, o.keyCount)
	respBody, err := o.Cluster.requestWithRetry(ctx, http.MethodPost, path, body, http.Header{"Idempotency-Key": {key}})
	o.History.mu.Lock()
	defer o.History.mu.Unlock()
	if isRejection(err) {
		o.History.rejectedKeys[key] = true
		return "", nil
	}
	if err != nil {
		return "", err
	}
	var run Run
	if err := json.Unmarshal(respBody, &run); err != nil {
		return "", err
	}
	o.History.StartedRuns[key] = run.ID
	o.History.startedAt[key] = time.Now()
	return run.ID, nil
}

// Kill kills a run. It is not an error if the run has already ended.
func (o *Operator) Kill(ctx context.Context, id string) error {
	o.History.mu.Lock()
	o.History.killedRuns[id] = true
	o.History.mu.Unlock()
	_, err := o.Cluster.requestWithRetry(ctx, http.MethodPost, "/runs/"+url.PathEscape(id)+"/kill", nil, nil)
	if isRejection(err) {
		return nil // the run has already ended
	}
	return err
}

func windowPath(scope, name string) string {
	if scope == "all" {
		return "/maintenance/all"
	}
	return "/maintenance/" + scope + "/" + name
}

// StartMaintenance starts a maintenance window that has no end time. The scope is "all", "job" or "machine".
func (o *Operator) StartMaintenance(ctx context.Context, scope, name string) (*MaintenanceWindow, error) {
	window := &MaintenanceWindow{scope: scope, name: name, startSent: time.Now()}
	o.History.mu.Lock()
	o.History.windows = append(o.History.windows, window)
	o.History.mu.Unlock()
	_, err := o.Cluster.requestWithRetry(ctx, http.MethodPut, windowPath(scope, name),
		map[string]any{"forever": true, "reason": "test"}, nil)
	window.startAcked = time.Now()
	window.startUnconfirmed = err != nil
	return window, err
}

func (o *Operator) endMaintenance(ctx context.Context, window *MaintenanceWindow) error {
	window.endSent = time.Now()
	_, err := o.Cluster.requestWithRetry(ctx, http.MethodDelete, windowPath(window.scope, window.name), nil, nil)
	if err == nil {
		window.endAcked = time.Now()
	}
	return err
}

// Drain starts a cluster-wide maintenance window, kills the runs of JobLong, which could take minutes, and waits until
// all runs, commands and wrappers have ended. It returns the window.
func (o *Operator) Drain(ctx context.Context) (*MaintenanceWindow, error) {
	finalWindow, err := o.StartMaintenance(ctx, "all", "")
	if err != nil {
		return nil, err
	}
	runs, err := List[Run](ctx, o.Cluster, "/jobs/"+JobLong+"/runs")
	for _, run := range runs {
		if run.State == "claimed" || run.State == "running" {
			err = errors.Join(err, o.Kill(ctx, run.ID))
		}
	}
	if err == nil {
		err = errors.Join(o.Cluster.WaitIdle(ctx, await.Limit), o.Cluster.CheckAllAlive())
	}
	if err != nil {
		return nil, err
	}
	return finalWindow, Await(ctx, "commands and wrappers to end", o.Cluster.CheckOnlyNodesRunning)
}

// RunActions performs a user action every 1.5 seconds until ctx is done. It returns the errors of all actions that
// failed.
func (o *Operator) RunActions(ctx context.Context) error {
	var errs []error
	recordErr := func(err error) {
		if err != nil && ctx.Err() == nil {
			errs = append(errs, err)
		}
	}
	for turn := 0; ; turn++ {
		select {
		case <-ctx.Done():
			return errors.Join(errs...)
		case <-time.After(1500 * time.Millisecond):
		}
		recordErr(o.runAction(ctx, turn))
	}
}

// runAction performs one user action, which it selects by the counter turn. It starts a manual run, starts and kills a
// long run, runs an ad hoc command, or sets a short maintenance window.
func (o *Operator) runAction(ctx context.Context, turn int) error {
	o.actionMu.Lock()
	defer o.actionMu.Unlock()
	switch turn % 4 {
	case 1:
		id, err := o.StartManualRun(ctx, JobLong)
		if err != nil || id == "" {
			return err
		}
		time.Sleep(time.Second)
		return o.Kill(ctx, id)
	case 3:
		if o.NoMaintenance {
			return nil
		}
		return o.RunShortMaintenance(ctx, turn)
	default:
		if turn%4 == 2 && o.Cluster.ExecJob != nil {
			return o.RunExecJob(ctx)
		}
		_, err := o.StartManualRun(ctx, JobManual)
		return err
	}
}

// Pause waits for the current action of RunActions to finish, and blocks further actions until release is called.
func (o *Operator) Pause() (release func()) {
	o.actionMu.Lock()
	return o.actionMu.Unlock
}

// RunShortMaintenance starts a maintenance window and ends it shortly afterwards, even if ctx is canceled in the
// meantime. The window covers a machine if turn%8 is 7, and a job otherwise.
func (o *Operator) RunShortMaintenance(ctx context.Context, turn int) error {
	scope, name := "job", "tick"
	if turn%8 == 7 {
		scope, name = "machine", "m3"
	}
	window, err := o.StartMaintenance(ctx, scope, name)
	if err != nil {
		return err
	}
	time.Sleep(1200 * time.Millisecond)
	return o.endMaintenance(context.WithoutCancel(ctx), window)
}

// CreateAndRevokeToken creates an API token and revokes it.
func (o *Operator) CreateAndRevokeToken(ctx context.Context) error {
	name := fmt.Sprintf("%s-%d", o.KeyPrefix, time.Now().UnixNano())
	body := map[string]string{"name": name, "role": "viewer"}
	_, err := o.Cluster.requestWithRetry(ctx, http.MethodPost, "/tokens", body, nil)
	if err == nil || isRejection(err) { // an earlier attempt may have created the token
		_, err = o.Cluster.requestWithRetry(ctx, http.MethodDelete, "/tokens/"+name, nil, nil)
	}
	return err
}
