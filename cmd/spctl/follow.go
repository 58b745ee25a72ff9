package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"sync"
	"time"

	"github.com/jedib0t/go-pretty/v6/text"
	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// These are the limits for following a run.
const (
	longPollTimeout    = 30 * time.Second // how long one request waits for a change
	followRetryDelay   = 2 * time.Second  // delay between retries while no node responds
	followRetryTimeout = 2 * time.Minute  // how long to retry before following fails
	maxLiveStreams     = 64               // concurrent output streams of running machines
	maxEndedStreams    = 8                // additional streams for machines that have ended
	maxPrefixWidth     = 24               // columns for the machine name before each line
	maxPartialLine     = 64 << 10         // bytes buffered of a line that has no newline yet
)

// runFollower prints a run's state changes and output as they happen, until the run finishes or all selected machines
// have ended. It starts a goroutine for each machine's output. All goroutines end before the follow method returns.
type runFollower struct {
	c             *cli
	cl            *client.Client
	runID         string
	selected      map[string]bool // machines whose output is printed; nil means all
	showStates    bool            // print each machine's state changes
	onlyResults   bool            // with showStates, omit the states that are not final
	hideOutput    bool
	raw           bool // print the exact bytes; requires a single machine
	tail          int  // start this many lines before the end of each output; -1 means all
	failedOnly    bool // print only the output of machines that failed
	selectedEnded bool // all selected machines have a final result

	printedStates map[string]string        // last state printed, by machine
	streams       map[string]*outputStream // by machine
	liveSlots     chan struct{}            // semaphore for running machines, which may take hours
	endedSlots    chan struct{}            // semaphore for machines that ended while waiting for a slot
	group         errgroup.Group           // runs the goroutines and keeps their first error

	outMu sync.Mutex // keeps lines of different machines from interleaving
}

func newRunFollower(c *cli, cl *client.Client, runID string, machines []string) *runFollower {
	f := &runFollower{
		c: c, cl: cl, runID: runID, printedStates: map[string]string{}, streams: map[string]*outputStream{},
		tail: -1, liveSlots: make(chan struct{}, maxLiveStreams), endedSlots: make(chan struct{}, maxEndedStreams),
	}
	if len(machines) > 0 {
		f.selected = map[string]bool{}
		for _, m := range machines {
			f.selected[m] = true
		}
	}
	return f
}

// follow prints the run's progress until the end, and returns the run's last state.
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

func (f *runFollower) pollRunUntilDone(ctx context.Context) (run client.Answer[api.Run], err error) {
	tag, lastResponse := "", f.c.now()
	for {
		resp, newTag, err := f.cl.WaitRun(ctx, f.runID, tag, longPollTimeout)
		if err == nil && newTag != tag {
			if err = f.refreshMachines(ctx, &resp.Value); err == nil {
				run, tag = resp, newTag
			}
		}
		if err = f.c.waitIfTransient(ctx, err, &lastResponse); err != nil {
			return run, err
		}
		if tag != "" && (run.Value.Final() || f.selectedEnded) {
			return run, nil
		}
		// Pause for 1 ms per machine, up to a second, so that a long machine list is not fetched on every change.
		if !sleep.For(ctx, min(time.Duration(run.Value.Counts["total"])*time.Millisecond, time.Second)) {
			return run, ctx.Err()
		}
	}
}

// waitIfTransient decides whether to keep following a run after a request that returned err. It returns nil to
// continue, or the error to stop with.
//
// After a success, it sets *lastResponse to the current time. After a transient error, such as a node restart or a
// leader election, it sleeps and returns nil. It gives up once *lastResponse is older than followRetryTimeout.
func (c *cli) waitIfTransient(ctx context.Context, err error, lastResponse *time.Time) error {
	if err == nil {
		*lastResponse = c.now()
		return nil
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		// err would blame the node, which only held the request until the run changed.
		return saltpeter.Errorf(saltpeter.CodeTimeout, "gave up waiting").WithHint("raise --timeout, or leave it out")
	}
	code := saltpeter.CodeOf(err)
	transient := code == saltpeter.CodeUnavailable || code == saltpeter.CodeNoLeader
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
	c.stderr("%s %s; trying again\n", c.colorize(yellow, "!"), printable(err.Error()))
}

// refreshMachines fetches the run's machines and prints their state changes. It begins to stream the output of each
// machine on which the command has started.
func (f *runFollower) refreshMachines(ctx context.Context, run *api.Run) error {
	if run.Counts["total"] == 0 {
		return nil // the run's machines are not known yet, or it has none
	}
	machines, err := f.cl.Machines(ctx, f.runID, nil, 0)
	if err != nil {
		return err
	}
	if err := f.checkSelectedMachines(ctx, machines.Items); err != nil {
		return err
	}
	width := machinePrefixWidth(machines.Items)
	single := len(machines.Items) == 1 || len(f.selected) == 1
	if f.raw && !single {
		return rawFlagManyMachinesError(machines.Items)
	}
	for i := range machines.Items {
		m := &machines.Items[i]
		if f.selected != nil && !f.selected[m.Machine] {
			continue
		}
		if f.showStates && !m.Final() {
			f.printStateIfChanged(m, width)
		}
		if stream := f.streams[m.Machine]; stream != nil && m.Back && run.Final() {
			// The machine was assumed lost and is still running, but the run finished without it.
			stream.cancel()
		}
		if f.streams[m.Machine] == nil && f.shouldStream(m) {
			f.startStream(ctx, m, f.newWriter(m.Machine, width, single))
		}
		if stream := f.streams[m.Machine]; stream != nil && m.Final() {
			stream.markEnded()
		}
		if f.showStates && m.Final() {
			f.printMachineResult(m, width)
		}
	}
	f.selectedEnded = f.selected != nil && f.allSelectedEnded(machines.Items)
	return nil
}

// allSelectedEnded reports whether all machines that the user selected have a final result. The result "lost" doesn't
// count as final if the machine has since reconnected and is still running the command.
func (f *runFollower) allSelectedEnded(machines []api.Machine) bool {
	for i := range machines {
		if m := &machines[i]; f.selected[m.Machine] && (!m.Final() || m.Back) {
			return false
		}
	}
	return true
}

// shouldStream reports whether to start streaming a machine's output now. In the JSON and YAML formats, even empty
// output is streamed once the machine has ended.
func (f *runFollower) shouldStream(m *api.Machine) bool {
	if f.failedOnly && !isFailedMachine(m) {
		return false
	}
	if f.hideOutput {
		return false
	}
	if m.State == "started" || m.Stored > 0 {
		return true
	}
	return f.c.wantsJSONOrYAML() && m.Final()
}

// checkSelectedMachines returns an error if a selected machine is not in the run, because its output would never
// arrive.
func (f *runFollower) checkSelectedMachines(ctx context.Context, machines []api.Machine) error {
	missing := maps.Clone(f.selected)
	for i := range machines {
		delete(missing, machines[i].Machine)
	}
	for name := range missing {
		err := saltpeter.Errorf(saltpeter.CodeNotFound, "machine %q is not in run %s", name, f.runID)
		return withMachineHint(ctx, f.cl, f.runID, []string{name}, err)
	}
	return nil
}

// printMachineResult prints a machine's final state after all its output has been printed.
func (f *runFollower) printMachineResult(m *api.Machine, width int) {
	stream := f.streams[m.Machine]
	if stream == nil || f.printedStates[m.Machine] == m.State {
		f.printStateIfChanged(m, width)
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
	if f.printedStates[m.Machine] != m.State && (m.Final() || !f.onlyResults) {
		f.printedStates[m.Machine] = m.State
		f.printMachineState(m, width)
	}
}

func (f *runFollower) printMachineState(m *api.Machine, width int) {
	state := machineStateCell(m)
	line := state.text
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
	f.c.stderr("%s  %s\n", padMachineName(m.Machine, width), f.c.colorize(state.color, printable(line)))
}

// outputStream tracks the goroutine that reads one machine's output.
type outputStream struct {
	cancel context.CancelFunc
	done   chan struct{}
	ended  chan struct{} // closed when the machine has a final result
}

func (s *outputStream) markEnded() {
	if s.isRunning() {
		close(s.ended)
	}
}

func (s *outputStream) isRunning() bool {
	select {
	case <-s.ended:
		return false
	default:
		return true
	}
}

// startStream starts a goroutine that prints a machine's output until the machine has a final result. If the result is
// already final, it prints only the stored output. The result "lost" counts as final, even if the machine has
// reconnected.
func (f *runFollower) startStream(ctx context.Context, m *api.Machine, w *lineWriter) {
	ctx, cancel := context.WithCancel(ctx)
	stream := &outputStream{cancel, make(chan struct{}), make(chan struct{})}
	f.streams[m.Machine] = stream
	if m.Final() {
		stream.markEnded()
	}
	machine := m.Machine
	f.group.Go(func() error {
		defer close(stream.done)
		defer cancel()
		semaphore := f.acquireStreamSlot(ctx, stream)
		if semaphore == nil {
			return nil
		}
		err := f.printOutput(ctx, machine, stream.isRunning(), w)
		<-semaphore
		if ctx.Err() != nil {
			return nil //nolint:nilerr // the stream was canceled on purpose
		}
		return err
	})
}

// printOutput writes a machine's output to w. With JSON or YAML output, it prints the API's chunks instead.
func (f *runFollower) printOutput(ctx context.Context, machine string, follow bool, w *lineWriter) error {
	if f.c.wantsJSONOrYAML() {
		return f.cl.Pieces(ctx, f.runID, machine, follow, func(chunk json.RawMessage) error {
			f.outMu.Lock()
			defer f.outMu.Unlock()
			return f.c.printRaw(chunk)
		})
	}
	from := int64(0)
	if f.tail >= 0 {
		var err error
		if from, err = f.cl.TailOffset(ctx, f.runID, machine, f.tail); err != nil {
			return err
		}
	}
	copyOutput := func() error {
		return f.cl.PiecesFrom(ctx, f.runID, machine, from, follow, func(chunk json.RawMessage) error {
			return w.writeChunk(chunk, follow)
		})
	}
	if f.raw {
		copyOutput = func() error { return f.cl.Output(ctx, f.runID, machine, from, follow, w) }
	}
	err := copyOutput()
	if flushErr := w.flush(); err == nil {
		err = flushErr
	}
	if f.showStates && w.midLine {
		// Standard output stays unchanged, but both streams often go to the same place.
		f.outMu.Lock()
		defer f.outMu.Unlock()
		f.c.stderr("\n")
	}
	return err
}

// acquireStreamSlot waits until the concurrency limit allows another output stream. It returns the semaphore that the
// caller must release, or nil if ctx ends first. Machines that have ended use a separate semaphore, so that they do not
// wait for running machines.
func (f *runFollower) acquireStreamSlot(ctx context.Context, stream *outputStream) chan struct{} {
	select {
	case f.liveSlots <- struct{}{}:
		return f.liveSlots
	case <-stream.ended:
	case <-ctx.Done():
		return nil
	}
	select {
	case f.endedSlots <- struct{}{}:
		return f.endedSlots
	case <-ctx.Done():
		return nil
	}
}

// newWriter returns the writer for a machine's output. Unless omitPrefix is true, each line starts with the machine's
// name.
func (f *runFollower) newWriter(machine string, width int, omitPrefix bool) *lineWriter {
	w := &lineWriter{out: f.c.out, mu: &f.outMu, sanitize: f.c.stdoutTTY && !f.raw}
	if !omitPrefix {
		w.prefix = f.c.colorize(faint, padMachineName(machine, width)+" │ ")
	}
	return w
}

// padMachineName truncates a name to maxPrefixWidth columns and pads it to the given width.
func padMachineName(name string, width int) string {
	name = text.Trim(printable(name), maxPrefixWidth)
	return text.Pad(name, width, ' ')
}

// lineWriter writes a machine's output in complete lines, each with a prefix. If the prefix is empty and sanitizing is
// off, it passes bytes through unbuffered.
type lineWriter struct {
	out      io.Writer
	mu       *sync.Mutex // guards out
	prefix   string
	partial  []byte
	sanitize bool // write complete, sanitized lines even without a prefix; for terminals
	midLine  bool // the last unbuffered write did not end with a newline
}

// writeChunk writes an output chunk from the API. Where output was truncated, it inserts a line that says so.
func (w *lineWriter) writeChunk(raw json.RawMessage, follow bool) error {
	var chunk api.OutputPiece
	if err := json.Unmarshal(raw, &chunk); err != nil {
		return fmt.Errorf("read output: %w", err)
	}
	data := []byte(chunk.Data)
	if chunk.Encoding == "base64" {
		var err error
		if data, err = base64.StdEncoding.DecodeString(chunk.Data); err != nil {
			return fmt.Errorf("read output: %w", err)
		}
	}
	last := chunk.Next >= chunk.Size
	if follow { // while following, only an empty final chunk marks the end
		last = chunk.Final && len(data) == 0
	}
	for _, part := range api.Stretches(data, chunk.Offset, chunk.Gaps, last) {
		if _, err := w.Write(part.Text); err != nil {
			return err
		}
		if part.LeftOut > 0 {
			if err := w.writeNote(part.Remark); err != nil {
				return err
			}
		}
	}
	return nil
}

// writeNote writes text on a line of its own.
func (w *lineWriter) writeNote(text string) error {
	if w.midLine || len(w.partial) > 0 {
		text = "\n" + text
	}
	_, err := w.Write([]byte(text + "\n"))
	return err
}

// Write implements io.Writer. Unless w passes bytes straight through, an incomplete last line is buffered until its
// newline arrives.
func (w *lineWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.prefix == "" && !w.sanitize {
		if len(p) > 0 {
			w.midLine = p[len(p)-1] != '\n'
		}
		return w.out.Write(p)
	}
	rest := p
	for {
		line, after, found := bytes.Cut(rest, []byte("\n"))
		w.partial = append(w.partial, line...)
		if !found && len(w.partial) < maxPartialLine {
			return len(p), nil
		}
		if err := w.writeLine(); err != nil {
			return 0, err
		}
		if !found {
			return len(p), nil
		}
		rest = after
	}
}

func (w *lineWriter) writeLine() error {
	text := string(w.partial)
	if w.sanitize {
		text = sanitizeLine(text)
	}
	_, err := fmt.Fprintf(w.out, "%s%s\n", w.prefix, text)
	w.partial = w.partial[:0]
	return err
}

// flush writes the buffered incomplete line, if there is one.
func (w *lineWriter) flush() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.partial) == 0 {
		return nil
	}
	return w.writeLine()
}
