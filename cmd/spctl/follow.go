package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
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

// Bounds of following.
const (
	followWait    = 30 * time.Second // one request for a change
	followRetry   = 2 * time.Second  // between tries while no node answers
	followTries   = 2 * time.Minute  // without an answer until following fails
	followStreams = 64               // machines whose output is followed at a time
	followEnded   = 8                // and that are read to their end beside them
	maxPrefix     = 24               // columns of a machine's name before its lines
	maxPartial    = 64 << 10         // bytes of a line that has no end yet
)

// follower shows a run until it is finished, or the machines are that alone are shown: states as they change, output as it
// comes. Its goroutines, one for each machine's output, end before follow returns.
type follower struct {
	c      *cli
	cl     *client.Client
	run    string
	only   map[string]bool // machines whose output is shown; nil = all
	states bool            // tell states
	silent bool            // show no output
	raw    bool            // there must be one machine only
	tail   int             // lines of each machine to begin with; -1 = all
	failed bool            // show only output of machines on which it went wrong
	enough bool            // all of only have their outcome

	seen    map[string]string   // state that was told, by machine
	reads   map[string]*reading // of output, by machine
	slots   chan struct{}       // of those that go on, which may take hours
	ended   chan struct{}       // of those that have ended while they waited for one
	streams errgroup.Group      // their first failure counts

	outMu sync.Mutex // lines of different machines are not mixed
}

func newFollower(c *cli, cl *client.Client, run string, machines []string) *follower {
	f := &follower{
		c: c, cl: cl, run: run, seen: map[string]string{}, reads: map[string]*reading{},
		tail: -1, slots: make(chan struct{}, followStreams), ended: make(chan struct{}, followEnded),
	}
	if len(machines) > 0 {
		f.only = map[string]bool{}
		for _, m := range machines {
			f.only[m] = true
		}
	}
	return f
}

// follow returns the run as it was at the end.
func (f *follower) follow(ctx context.Context) (client.Answer[api.Run], error) {
	ctx, cancel := context.WithCancel(ctx)
	run, err := f.watch(ctx)
	if err != nil {
		cancel() // the streams have nothing to wait for
	}
	failed := f.streams.Wait()
	cancel()
	return run, cmp.Or(err, failed)
}

func (f *follower) watch(ctx context.Context) (run client.Answer[api.Run], err error) {
	tag, alive := "", f.c.now()
	for {
		a, changed, err := f.cl.WaitRun(ctx, f.run, tag, followWait)
		if err == nil && changed != tag {
			if err = f.update(ctx, &a.Value); err == nil {
				run, tag = a, changed
			}
		}
		if err = f.c.endure(ctx, err, &alive); err != nil {
			return run, err
		}
		if tag != "" && (run.Value.Final() || f.enough) {
			return run, nil
		}
		// A list of many machines is not asked for at every change.
		if !sleep.For(ctx, min(time.Duration(run.Value.Counts["total"])*time.Millisecond, time.Second)) {
			return run, ctx.Err()
		}
	}
}

// endure waits where the nodes may come back: one restarts, or a leader is being elected. alive is when they answered last.
func (c *cli) endure(ctx context.Context, err error, alive *time.Time) error {
	if err == nil {
		*alive = c.now()
		return nil
	}
	code := saltpeter.CodeOf(err)
	if ctx.Err() != nil || code != saltpeter.CodeUnavailable && code != saltpeter.CodeNoLeader || c.now().Sub(*alive) > followTries {
		return err
	}
	if !c.json() {
		c.sayTrouble(err)
	}
	sleep.For(ctx, followRetry)
	return ctx.Err()
}

// sayTrouble tells why nothing comes while it is tried again.
func (c *cli) sayTrouble(err error) {
	c.stderr("%s %s; trying again\n", c.paint(yellow, "!"), printable(err.Error()))
}

// update tells what changed and begins to read the output of the machines that started.
func (f *follower) update(ctx context.Context, run *api.Run) error {
	if run.Counts["total"] == 0 {
		return nil // its machines are not known yet, or there are none
	}
	machines, err := f.cl.Machines(ctx, f.run, nil, 0)
	if err != nil {
		return err
	}
	if err := f.missing(ctx, machines.Items); err != nil {
		return err
	}
	width := widest(machines.Items)
	alone := len(machines.Items) == 1 || len(f.only) == 1
	if f.raw && !alone {
		return manyRaw(machines.Items)
	}
	for i := range machines.Items {
		m := &machines.Items[i]
		if f.only != nil && !f.only[m.Machine] {
			continue
		}
		if f.states && !m.Final() {
			f.tell(m, width)
		}
		if r := f.reads[m.Machine]; r != nil && m.Back && run.Final() {
			r.end() // it was taken for lost and still runs: the run is finished without it
		}
		if f.reads[m.Machine] == nil && f.shows(m) {
			f.read(ctx, m, f.writer(m.Machine, width, alone))
		}
		if r := f.reads[m.Machine]; r != nil && m.Final() {
			r.machineEnded()
		}
		if f.states && m.Final() {
			f.tellEnd(m, width)
		}
	}
	f.enough = f.only != nil && f.allEnded(machines.Items)
	return nil
}

// allEnded reports whether nothing more can come of the machines that are shown.
func (f *follower) allEnded(machines []api.Machine) bool {
	for i := range machines {
		if m := &machines[i]; f.only[m.Machine] && (!m.Final() || m.Back) {
			return false
		}
	}
	return true
}

// shows reports whether a machine has something to read by now; in JSON that there is no output is something as well.
func (f *follower) shows(m *api.Machine) bool {
	if f.failed && !wentWrong(m) {
		return false
	}
	return !f.silent && (m.State == "started" || m.Stored > 0 || f.c.json() && m.Final())
}

// missing refuses machines that are not in the run: they would be waited for in vain.
func (f *follower) missing(ctx context.Context, machines []api.Machine) error {
	left := maps.Clone(f.only)
	for i := range machines {
		delete(left, machines[i].Machine)
	}
	for name := range left {
		err := saltpeter.Errorf(saltpeter.CodeNotFound, "machine %q is not in run %s", name, f.run)
		return missingMachine(ctx, f.cl, f.run, []string{name}, err)
	}
	return nil
}

// tellEnd shows a machine's outcome behind the last of its output.
func (f *follower) tellEnd(m *api.Machine, width int) {
	r := f.reads[m.Machine]
	if r == nil || f.seen[m.Machine] == m.State {
		f.tell(m, width)
		return
	}
	f.seen[m.Machine] = m.State
	f.streams.Go(func() error {
		<-r.done
		f.show(m, width)
		return nil
	})
}

// tell shows the state of a machine if it is new.
func (f *follower) tell(m *api.Machine, width int) {
	if f.seen[m.Machine] != m.State {
		f.seen[m.Machine] = m.State
		f.show(m, width)
	}
}

func (f *follower) show(m *api.Machine, width int) {
	state := machineState(m)
	line := state.text
	switch {
	case m.State == "ok":
		line = "✓ ok"
	case m.Final() && !leftOut(m.State):
		line = "✗ " + m.State
		if m.Code != nil {
			line += fmt.Sprintf(" %d", *m.Code)
		}
	}
	if m.Final() && m.Started != 0 {
		line += " " + f.c.span(m.Started, m.Ended)
	}
	if r := remark(m); r != "" {
		line += " (" + r + ")"
	}
	f.outMu.Lock()
	defer f.outMu.Unlock()
	f.c.stderr("%s  %s\n", pad(m.Machine, width), f.c.paint(state.color, printable(line)))
}

// reading is the reading of one machine's output.
type reading struct {
	end  context.CancelFunc
	done chan struct{}
	over chan struct{} // closed once the machine has its outcome
}

func (r *reading) machineEnded() {
	if r.going() {
		close(r.over)
	}
}

func (r *reading) going() bool {
	select {
	case <-r.over:
		return false
	default:
		return true
	}
}

// read shows one machine's output until it has its outcome; of a winner that is back only what is there.
func (f *follower) read(ctx context.Context, m *api.Machine, w *lines) {
	ctx, cancel := context.WithCancel(ctx)
	r := &reading{cancel, make(chan struct{}), make(chan struct{})}
	f.reads[m.Machine] = r
	if m.Final() {
		r.machineEnded()
	}
	machine := m.Machine
	f.streams.Go(func() error {
		defer close(r.done)
		defer cancel()
		place := f.place(ctx, r)
		if place == nil {
			return nil
		}
		err := f.output(ctx, machine, r.going(), w)
		<-place
		if ctx.Err() != nil {
			return nil //nolint:nilerr // it was given up
		}
		return err
	})
}

// output shows a machine's output in w, or in pieces as the API has them.
func (f *follower) output(ctx context.Context, machine string, follow bool, w *lines) error {
	if f.c.json() {
		return f.cl.Pieces(ctx, f.run, machine, follow, func(piece json.RawMessage) error {
			f.outMu.Lock()
			defer f.outMu.Unlock()
			return f.c.printJSON(piece)
		})
	}
	from := int64(0)
	if f.tail >= 0 {
		var err error
		if from, err = f.cl.TailOffset(ctx, f.run, machine, f.tail); err != nil {
			return err
		}
	}
	show := func() error {
		return f.cl.PiecesFrom(ctx, f.run, machine, from, follow, func(piece json.RawMessage) error { return w.piece(piece, follow) })
	}
	if f.raw {
		show = func() error { return f.cl.Output(ctx, f.run, machine, from, follow, w) }
	}
	err := show()
	if flushed := w.flush(); err == nil {
		err = flushed
	}
	return err
}

// place waits for a place to read from, nil if ctx ends before. A machine that has ended does not wait for those that go on.
func (f *follower) place(ctx context.Context, r *reading) chan struct{} {
	select {
	case f.slots <- struct{}{}:
		return f.slots
	case <-r.over:
	case <-ctx.Done():
		return nil
	}
	select {
	case f.ended <- struct{}{}:
		return f.ended
	case <-ctx.Done():
		return nil
	}
}

// writer gives where a machine's output goes: as it is where there is one machine, else in lines behind its name.
func (f *follower) writer(machine string, width int, alone bool) *lines {
	w := &lines{out: f.c.out, mu: &f.outMu, clean: f.c.tty && !f.raw}
	if !alone {
		w.prefix = f.c.paint(faint, pad(machine, width)+" │ ")
	}
	return w
}

// pad makes a name width columns wide.
func pad(name string, width int) string {
	name = text.Trim(printable(name), maxPrefix)
	return text.Pad(name, width, ' ')
}

// lines writes whole lines behind a prefix. Without a prefix it writes bytes as they come.
type lines struct {
	out     io.Writer
	mu      *sync.Mutex // of out
	prefix  string
	partial []byte
	clean   bool // for a terminal: whole lines that can't steer it, also without a prefix
	within  bool // what was written last ends within a line
}

// piece writes a piece of output as the API has it. Where bytes were left out a line says so.
func (l *lines) piece(raw json.RawMessage, follow bool) error {
	var p api.OutputPiece
	if err := json.Unmarshal(raw, &p); err != nil {
		return fmt.Errorf("read output: %w", err)
	}
	data := []byte(p.Data)
	if p.Encoding == "base64" {
		var err error
		if data, err = base64.StdEncoding.DecodeString(p.Data); err != nil {
			return fmt.Errorf("read output: %w", err)
		}
	}
	last := p.Next >= p.Size
	if follow { // more may come, until a piece without any
		last = p.Final && len(data) == 0
	}
	for _, s := range api.Stretches(data, p.Offset, p.Gaps, last) {
		if _, err := l.Write(s.Text); err != nil {
			return err
		}
		if s.LeftOut > 0 {
			if err := l.remark(s.Remark); err != nil {
				return err
			}
		}
	}
	return nil
}

// remark writes a line of its own.
func (l *lines) remark(text string) error {
	if l.within || len(l.partial) > 0 {
		text = "\n" + text
	}
	_, err := l.Write([]byte(text + "\n"))
	return err
}

// Write takes bytes; the last line waits for its end.
func (l *lines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.prefix == "" && !l.clean {
		if len(p) > 0 {
			l.within = p[len(p)-1] != '\n'
		}
		return l.out.Write(p)
	}
	rest := p
	for {
		line, after, found := bytes.Cut(rest, []byte("\n"))
		l.partial = append(l.partial, line...)
		if !found && len(l.partial) < maxPartial {
			return len(p), nil
		}
		if err := l.line(); err != nil {
			return 0, err
		}
		if !found {
			return len(p), nil
		}
		rest = after
	}
}

func (l *lines) line() error {
	text := string(l.partial)
	if l.clean {
		text = cleanLine(text)
	}
	_, err := fmt.Fprintf(l.out, "%s%s\n", l.prefix, text)
	l.partial = l.partial[:0]
	return err
}

// flush writes a last line that has no end.
func (l *lines) flush() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.partial) == 0 {
		return nil
	}
	return l.line()
}
