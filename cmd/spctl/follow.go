package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sets"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// To follow a run is to print its progress while it happens. One goroutine polls the node for changes to the run, and
// prints the machines' states. For each machine that has started, it starts a stream: a goroutine that prints that
// machine's output (see follow_output.go). A machine has "ended" once it has a final result, such as ok or lost.
// A lost machine is "back" (api.Machine.Reconnected) if it has reconnected and is still running the command.

const (
	// longPollTimeout is how long a node may hold one request while it waits for a run to change.
	longPollTimeout = 30 * time.Second
	// followRetryDelay is the pause before spctl repeats a request that failed while it was following a run.
	followRetryDelay = 2 * time.Second
	// followRetryTimeout is how long spctl keeps trying to follow a run while all requests fail.
	followRetryTimeout = 2 * time.Minute
)

// wholeOutput is the value of --tail that prints a machine's output from the beginning.
const wholeOutput = -1

// runFollower prints a run's state changes and its machines' output as they happen.
type runFollower struct {
	c     *cli
	cl    *client.Client
	runID string

	// These fields select what to print.
	selected    map[string]bool // the machines to follow; nil means all
	showStates  bool            // print each machine's state changes
	onlyResults bool            // of those state changes, print only the final one
	hideOutput  bool            // print no output of the command
	failedOnly  bool            // print only the output of machines that failed
	raw         bool            // print the exact bytes; requires a single machine
	tail        int             // print only this many earlier lines of each output, or wholeOutput

	// Only the goroutine that polls the run uses these fields.
	selectedEnded bool                     // all selected machines have a final result
	printedStates map[string]string        // the last state printed for each machine
	streams       map[string]*outputStream // the output stream of each machine, once it has started

	liveSlots  chan struct{}  // semaphore for the streams of running machines
	endedSlots chan struct{}  // semaphore for the streams of machines that have ended
	group      errgroup.Group // runs the goroutines that print, and keeps their first error
	outMu      sync.Mutex     // keeps lines of different machines from interleaving
}

// newRunFollower returns a follower for the named machines of a run, or for all of its machines if none are named.
func newRunFollower(c *cli, cl *client.Client, runID string, machines []string) *runFollower {
	f := &runFollower{
		c:             c,
		cl:            cl,
		runID:         runID,
		tail:          wholeOutput,
		printedStates: map[string]string{},
		streams:       map[string]*outputStream{},
		liveSlots:     make(chan struct{}, maxLiveStreams),
		endedSlots:    make(chan struct{}, maxEndedStreams),
	}
	if len(machines) > 0 {
		f.selected = sets.Of(machines)
	}
	return f
}

// follow prints the run's progress until the run finishes or all selected machines have ended. It returns the run's
// last state, after all of its goroutines have ended.
func (f *runFollower) follow(ctx context.Context) (client.Answer[api.Run], error) {
	ctx, cancel := context.WithCancel(ctx)
	run, err := f.pollRunUntilDone(ctx)
	if err != nil {
		cancel() // stop the streams, which would otherwise keep waiting
	}
	streamErr := f.group.Wait()
	cancel()
	return run, cmp.Or(err, streamErr)
}

// pollRunUntilDone polls the run until it finishes, or until it has ended on all selected machines. It refreshes the
// list of machines each time the run changes. It returns the run's last state.
func (f *runFollower) pollRunUntilDone(ctx context.Context) (client.Answer[api.Run], error) {
	var run client.Answer[api.Run]
	var etag string // the version of run, or "" before the first response
	lastResponse := f.c.now()
	for {
		resp, newETag, pollErr := f.cl.WaitRun(ctx, f.runID, etag, longPollTimeout)
		runChanged := pollErr == nil && newETag != etag
		if runChanged {
			// If the refresh fails, keep the old ETag, so that the next poll reports the same change again.
			pollErr = f.refreshMachines(ctx, &resp.Value)
			if pollErr == nil {
				run, etag = resp, newETag
			}
		}
		if err := f.c.backOffOnTransientError(ctx, pollErr, &lastResponse); err != nil {
			return run, err
		}
		hasRun := etag != ""
		if hasRun && (run.Value.Final() || f.selectedEnded) {
			return run, nil
		}

		// Pause for 1 ms per machine, up to a second, so that a long machine list is not fetched on every change.
		pause := time.Duration(run.Value.Counts["total"]) * time.Millisecond
		if !sleep.For(ctx, min(pause, time.Second)) {
			return run, ctx.Err()
		}
	}
}

// refreshMachines fetches the run's machines, prints their state changes, and streams the output of those that have
// started the command.
func (f *runFollower) refreshMachines(ctx context.Context, run *api.Run) error {
	if run.Counts["total"] == 0 {
		return nil // the run's machines are not known yet, or it has none
	}
	machines, err := f.cl.Machines(ctx, f.runID, nil, allListItems)
	if err != nil {
		return err
	}
	if err := f.checkSelectedMachines(ctx, machines.Items); err != nil {
		return err
	}

	width := f.c.machinePrefixWidth(machines.Items)
	singleMachine := len(machines.Items) == 1 || len(f.selected) == 1
	if f.raw && !singleMachine {
		return rawFlagManyMachinesError(machines.Items)
	}

	for i := range machines.Items {
		m := &machines.Items[i]
		if f.selected == nil || f.selected[m.Machine] {
			f.refreshMachine(ctx, run, m, width, singleMachine)
		}
	}
	f.selectedEnded = f.selected != nil && f.allSelectedEnded(machines.Items)
	return nil
}

// refreshMachine prints the machine's state if it has changed, and starts or stops streaming the machine's output as
// needed.
//
// Lines begin with the machine's name, padded to the given width. If singleMachine is true, the command's output is
// printed without the name.
func (f *runFollower) refreshMachine(ctx context.Context, run *api.Run, m *api.Machine, width int, singleMachine bool) {
	// A final state is printed after the machine's output, and any other state before it.
	if f.showStates && !m.Final() {
		f.printStateIfChanged(m, width)
	}

	if stream := f.streams[m.Machine]; stream != nil {
		if m.Reconnected && run.Final() {
			stream.cancel() // the run has finished without this machine
		}
		if m.Final() {
			stream.markEnded()
		}
	} else if f.shouldStream(run, m) {
		f.startStream(ctx, m, f.newWriter(m.Machine, width, singleMachine))
	}

	if f.showStates && m.Final() {
		f.printMachineResult(m, width)
	}
}

// allSelectedEnded reports whether the command has ended on all machines that the user selected.
func (f *runFollower) allSelectedEnded(machines []api.Machine) bool {
	for i := range machines {
		m := &machines[i]
		ended := m.Final() && !m.Reconnected
		if f.selected[m.Machine] && !ended {
			return false
		}
	}
	return true
}

// shouldStream reports whether it is time to start printing a machine's output.
func (f *runFollower) shouldStream(run *api.Run, m *api.Machine) bool {
	if f.failedOnly && !countsAsFailed(run, m) {
		return false
	}
	if f.hideOutput {
		return false
	}
	if m.State == "started" || m.OutputBytes > 0 { // Stored is the number of bytes of output
		return true
	}

	// JSON and YAML show one chunk even for a machine that has ended without any output.
	return f.c.wantsJSONOrYAML() && m.Final()
}

// checkSelectedMachines returns an error if a selected machine is not in the run, because its output would never
// arrive.
func (f *runFollower) checkSelectedMachines(ctx context.Context, machines []api.Machine) error {
	missing := maps.Clone(f.selected)
	for i := range machines {
		delete(missing, machines[i].Machine)
	}
	for name := range missing { // report any one of them
		err := notFoundErrorf("machine %q is not in run %s", name, f.runID)
		return withMachineHint(ctx, f.cl, f.runID, []string{name}, err)
	}
	return nil
}

// printMachineResult prints a machine's final state. If the machine's output is still being printed, the state appears
// after it.
func (f *runFollower) printMachineResult(m *api.Machine, width int) {
	stream := f.streams[m.Machine]
	if stream == nil {
		f.printStateIfChanged(m, width)
		return
	}
	if f.printedStates[m.Machine] == m.State {
		return
	}

	f.printedStates[m.Machine] = m.State
	f.group.Go(func() error {
		<-stream.done
		f.printMachineState(m, width)
		return nil
	})
}

func (f *runFollower) printStateIfChanged(m *api.Machine, width int) {
	if f.printedStates[m.Machine] == m.ShownState() {
		return
	}
	if f.onlyResults && !m.Final() {
		return
	}
	f.printedStates[m.Machine] = m.ShownState()
	f.printMachineState(m, width)
}

func (f *runFollower) printMachineState(m *api.Machine, width int) {
	state := machineStateCell(m)
	line := state.Text
	switch {
	case m.State == "ok":
		line = "✓ ok"
	case m.Final() && !isSkippedState(m.State):
		line = "✗ " + m.State
		if m.Code != nil {
			line += fmt.Sprintf(" %d", *m.Code)
		}
	}
	if m.Final() && m.Started != 0 {
		line += " " + f.c.formatElapsed(m.Started, m.Ended)
	}
	if notes := machineNotes(m); notes != "" {
		line += " (" + notes + ")"
	}

	f.outMu.Lock()
	defer f.outMu.Unlock()
	f.c.stderr("%s  %s\n", f.c.padMachineName(m.Machine, width), f.c.colorize(state.Color, term.Printable(line)))
}

// backOffOnTransientError lets a polling loop survive node restarts and leader elections. Call it after each request,
// even if err is nil. It returns an error only if the loop should stop.
//
// The method keeps the time of the last successful request in *lastResponse.
func (c *cli) backOffOnTransientError(ctx context.Context, err error, lastResponse *time.Time) error {
	if err == nil {
		*lastResponse = c.now()
		return nil
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		// --timeout has expired. Don't return err, which would blame the node for not answering a long poll.
		return model.Errorf(model.CodeTimeout, "gave up waiting").WithHint("raise --timeout, or leave it out")
	}

	// Try again after a transient error, unless all requests have failed for too long.
	code := model.CodeOf(err)
	transient := code == model.CodeUnavailable || code == model.CodeNoLeader
	if ctx.Err() != nil || !transient || c.now().Sub(*lastResponse) > followRetryTimeout {
		return err
	}
	if !c.wantsJSONOrYAML() {
		c.printRetrying(err)
	}
	sleep.For(ctx, followRetryDelay)
	return ctx.Err()
}

// printRetrying prints err with a note that spctl is trying again.
func (c *cli) printRetrying(err error) {
	c.printNotices(err.Error() + "; trying again")
}
